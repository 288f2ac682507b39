// queues.js - the view of all queues.

import { badge, button, code, html, link, muted } from "./dom.js";
import { findView } from "./find.js";
import * as format from "./format.js";
import { jobView } from "./job.js";
import { queueLink, queueView } from "./jobs.js";
import { noneWith, prefixOf, searchableList } from "./list.js";
import { createQueue } from "./queue_actions.js";
import { holdOf, lastCompleted, Rates, workers } from "./queue_activity.js";
import { address, go } from "./route.js";
import { Heading } from "./view.js";
import { workersView } from "./workers.js";

/** @typedef {import("./queue_actions.js").Queue & {holdsDead?: boolean}} Queue */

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
function nameCell(queue) {
  const { key, holdsDead, topics = [] } = queue;
  const hold = holdOf(queue);
  const shown = format.clip(topics.join(", "), TOPICS_CHARACTERS);
  return html("span", {}, queueLink(key), ...(hold ? [" ", badge(hold.label, "warn")] : []),
    ...(holdsDead ? [" ", badge("dead letters", "info")] : []),
    ...(shown ? [" ", badge("group", "info"), " ", muted(code(shown))] : []));
}

/**
 * Whether a dead-letter queue has more to show than its length, which its queue's row has too.
 * @param {Queue} queue
 */
const isInUse = ({ pushed, completed, waiting, leased, delayed, blocked, paused, topics }) =>
  Boolean(pushed || completed || waiting || leased || delayed || blocked || paused || topics);

/**
 * Puts each dead-letter queue after the first queue that names it, or leaves it out. One that has
 * dead letters of its own keeps its place, so no queue of a chain or a ring is hidden.
 * @param {Queue[]} queues
 */
function groupDeadLetters(queues) {
  const ownerOf = (/** @type {Queue} */ { key, dead }) =>
    (dead ? undefined : queues.find((queue) => queue.dead === key));
  return queues.filter((queue) => !ownerOf(queue)).flatMap((queue) => {
    const dead = queues.find(({ key }) => key === queue.dead);
    const follows = dead && ownerOf(dead) === queue && isInUse(dead);
    return follows ? [queue, { ...dead, holdsDead: true }] : [queue];
  });
}

/** @param {number | null} rate @param {"good" | "bad"} kind */
const rateCell = (rate, kind) => (rate ? badge(format.rate(rate), kind) : format.rate(rate));

/** @param {Rates} rates @returns {import("./dom.js").Column<Queue>[]} */
const columns = (rates) => [
  ["Queue", nameCell],
  ["Ready", ({ length }) => format.count(length), "number count"],
  ["Leased", ({ leased }) => format.count(leased), "number count"],
  ["Delayed", ({ delayed }) => format.count(delayed), "number count"],
  ["Blocked", ({ blocked }) => format.count(blocked), "number count"],
  ["Dead letters", deadLetters, "number"],
  ["Oldest", ({ length, oldest }) => format.span(length > 0 ? oldest : null), "number"],
  ["Completed/s", (queue) => rateCell(rates.perSecond(queue, "completed"), "good"), "number count"],
  ["Failed/s", (queue) => rateCell(rates.perSecond(queue, "failed"), "bad"), "number count"],
  ["Last completed", lastCompleted, "number"],
  ["Workers", workers, "number"],
];

/** @param {import("./view.js").Context} context */
export function queuesView(context) {
  const { key, job, state, prefix } = context.params;
  if (key && job) return jobView(context, key, job);
  if (key) return state === "workers" ? workersView(context, key) : queueView(context, key);
  if (state === "all") return findView(context);
  const heading = new Heading("Queues");
  heading.offer(button("Find a job", () => go(address("queues", { state: "all", prefix }))),
    ...(context.mayWrite ? [button("New queue", () => createQueue(context), "primary")] : []));
  const nothing = noneWith("queues", prefixOf(context));
  const rates = new Rates();
  const list = searchableList(context, "/queue/list", nothing, columns(rates), (queues) => {
    rates.note(queues);
    return groupDeadLetters(queues);
  });
  return [heading.element, ...list];
}
