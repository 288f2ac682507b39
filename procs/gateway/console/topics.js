// topics.js - warns of topics that would lose events in silence.

import { visible } from "./format.js";

/** The wildcards of NATS, RabbitMQ, MQTT and Redis, and a list in one string. */
const FOREIGN_PATTERN = /\*.|[,?]|(^|[./:])[>#+]($|[./:])/;

/**
 * Returns the warning for the first such topic, or "".
 * @param {string[]} topics
 */
export function patternWarning(topics = []) {
  const found = topics.find((topic) => FOREIGN_PATTERN.test(topic));
  if (!found) return "";
  return `The topic “${visible(found)}” is taken literally: the only wildcard is a * at the end.`;
}

/**
 * Returns the warning for the old topics of a queue that the given ones do not cover, or "".
 * @param {string[]} old @param {string[]} given
 */
export function replacementWarning(old = [], given = []) {
  const lost = old.filter((topic) =>
    !given.some((one) => (one.endsWith("*") ? topic.startsWith(one.slice(0, -1)) : one === topic)));
  return lost.length > 0 ? `The queue no longer gets ${visible(lost.join(", "))}.` : "";
}
