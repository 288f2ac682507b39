// queues.js - the view of all queues.

import { badge, button, code, html, link, muted } from "./dom.js";
import * as format from "./format.js";
import { jobView, queueLink, queueView } from "./jobs.js";
import { noneWith, prefixOf, searchableList } from "./list.js";
import { createQueue } from "./queue_actions.js";
import { address } from "./route.js";
import { Heading } from "./view.js";

/** @typedef {import("./queue_actions.js").Queue} Queue */

const TOPICS_CHARACTERS = 60;

/** @param {Queue} queue */
function deadLetters({ key, dead, dead_length }) {
  if (!dead) return format.NONE;
  const made = link(address("queues", { key, state: "dead" }),
    badge(format.count(dead_length), dead_length ? "bad" : "good"));
  made.ariaLabel = `${format.several(dead_length ?? 0, "dead letter")} of ${key}`;
  return made;
}

/** @param {Queue} queue */
function nameCell({ key, paused, topics = [] }) {
  const shown = format.clip(topics.join(", "), TOPICS_CHARACTERS);
  return html("span", {}, queueLink(key), ...(paused ? [" ", badge("paused", "warn")] : []),
    ...(shown ? [" ", badge("group", "info"), " ", muted(code(shown))] : []));
}

/** @type {import("./dom.js").Column<Queue>[]} */
const COLUMNS = [
  ["Queue", nameCell],
  ["Ready", ({ length }) => format.count(length), "number"],
  ["Leased", ({ leased }) => format.count(leased), "number"],
  ["Delayed", ({ delayed }) => format.count(delayed), "number"],
  ["Blocked", ({ blocked }) => format.count(blocked), "number"],
  ["Dead letters", deadLetters, "number"],
  ["Oldest", ({ length, oldest }) => format.span(length > 0 ? oldest : null), "number"],
  ["Lease", ({ lease }) => format.seconds(lease), "number"],
  ["Max. attempts", ({ max_attempts }) => format.count(max_attempts), "number"],
];

/** @param {import("./view.js").Context} context */
export function queuesView(context) {
  const { key, job } = context.params;
  if (key) return job ? jobView(context, key, job) : queueView(context, key);
  const heading = new Heading("Queues");
  if (context.mayWrite) heading.offer(button("New queue", () => createQueue(context), "primary"));
  const nothing = noneWith("queues", prefixOf(context));
  return [heading.element, ...searchableList(context, "/queue/list", nothing, COLUMNS)];
}
