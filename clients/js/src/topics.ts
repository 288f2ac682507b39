// Warns of topics that would lose events in silence.

import { warnOnce } from "./options.js";

/** Topics that get a warning: the wildcards of NATS, RabbitMQ, MQTT and Redis, and comma lists. */
const FOREIGN_PATTERN = /\*.|[,?]|(^|[./:])[>#+]($|[./:])/;

export function checkPattern(topic: string): void {
  if (!FOREIGN_PATTERN.test(topic)) return;
  warnOnce(`topic '${topic}'`, "is taken literally: the only wildcard is a * at the end");
}

export function checkReplacement(queue: string, old: readonly string[], given: readonly string[]) {
  const isKept = (topic: string) =>
    given.some((one) => (one.endsWith("*") ? topic.startsWith(one.slice(0, -1)) : one === topic));
  const lost = old.filter((topic) => !isKept(topic)).join(", ");
  if (!lost) return;
  console.warn(
    "insi: queue '%s' loses the topics %s, which this program does not name",
    queue,
    lost,
  );
}
