// find.js - the view that searches the jobs and past runs of all queues.

import { nullIfMissing } from "./client.js";
import { badge, button, code, link, muted, paragraph } from "./dom.js";
import { input, searchForm } from "./fields.js";
import * as format from "./format.js";
import { errorCell, shortName, valueCell } from "./job_cells.js";
import { JobSearch, SEARCHED_BYTES } from "./job_search.js";
import { jobLink, queueLink } from "./jobs.js";
import { List, prefixOf } from "./list.js";
import { address, go } from "./route.js";
import { outcomeCell } from "./runs.js";
import { Heading, refresh } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./queue_actions.js").Queue} Queue */
/** @typedef {import("./runs.js").Run & {queue: string, state: string}} Row a job or a run */

const LISTED_QUEUES = 1000;
const STATES = ["blocked", "delayed", "ready", "leased", "runs"]; // as a job passes them

/** @param {Context} context @returns {Promise<Queue[]>} */
async function loadQueues(context) {
  const query = { prefix: prefixOf(context), limit: LISTED_QUEUES };
  const queues = [];
  let after;
  do {
    /** @type {{data: Queue[], next?: string}} */
    const page = await context.client.get("/queue/list", { ...query, after });
    queues.push(...page.data);
    after = page.next;
  } while (after);
  return queues;
}

/** @param {Queue} queue */
const hasJobs = ({ length, leased, delayed, blocked = 0 }) =>
  length + leased + delayed + blocked > 0;

/**
 * Makes one list of the jobs and runs of these queues. Its `after` has the queue, the state, and
 * the `after` of that state's own list.
 * @param {Context} context @param {Queue[]} queues @returns {import("./job_search.js").Load<Row>}
 */
function chain({ client, signal }, queues) {
  const places = queues.flatMap((queue) => STATES.map((state) =>
    ({ key: queue.key, state, isUsed: state === "runs" ? queue.keep_runs : hasJobs(queue) })));
  const placeFrom = (/** @type {number} */ first) =>
    places.find(({ isUsed }, at) => isUsed && at >= first);
  return async ({ after: place = JSON.stringify(placeFrom(0) ?? {}), limit }) => {
    const { key, state, after } = JSON.parse(place);
    if (!key) return { data: [] };
    const [path, only] = state === "runs" ? ["/queue/runs", {}]
      : ["/queue/items", { state, max_bytes: SEARCHED_BYTES }];
    /** @type {import("./runs.js").Runs} */
    const { data, next } = await client
      .json(path, { query: { key, after, limit, ...only }, signal })
      .catch(nullIfMissing) ?? { data: [] };
    // If the queue was deleted since the last page, the search begins again.
    const following = next ? { key, state, after: next }
      : placeFrom(places.findIndex((its) => its.key === key && its.state === state) + 1);
    return {
      data: data.map((row) => ({ ...row, queue: key, state })),
      next: following && JSON.stringify(following, ["key", "state", "after"]),
    };
  };
}

/** @param {Row} row */
function stateCell(row) {
  if (row.state === "runs") return outcomeCell(row);
  return row.from && row.state === "ready" ? badge("dead letter", "bad") : badge(row.state, "info");
}

/** @param {Context} context @returns {import("./dom.js").Column<Row>[]} */
const columns = (context) => [
  ["Job", ({ queue, job }) => (job ? jobLink(queue, job) : format.NONE), "id"],
  ["Queue", ({ queue }) => queueLink(queue), "label"],
  ["State", stateCell],
  ["Value", (row) => valueCell({ value: row.preview, ...row }), "wide"],
  ["Error", (row) => errorCell(context, row), "wide"],
  ["Order key", ({ order_key }) => (order_key ? code(shortName(order_key)) : format.NONE), "label"],
  ["Age", ({ age, ended_ago = 0 }) => format.span(age === undefined ? age : age + ended_ago),
    "number"],
];

/**
 * A dead-letter queue finishes no jobs.
 * @param {Queue[]} queues
 */
function gapNote(queues) {
  const letters = new Set(queues.map(({ dead }) => dead));
  const gaps = queues.filter(({ key, keep_runs }) => !keep_runs && !letters.has(key));
  return gaps.length === 0 ? "" : ` Finished jobs are not known in ${
    format.several(gaps.length, "queue")} without “Keep runs”, such as ${
    format.visible(gaps[0].key)}.`;
}

/** @param {Context} context */
export function findView(context) {
  const { text } = context.params;
  const heading = new Heading("Find a job", [link(address("queues"), "Queues")]);
  const sought = input(text, { placeholder: "id, key, value or error" });
  const prefix = input(prefixOf(context));
  const form = searchForm({ "Job": sought, "Prefix of queues": prefix }, "Find", () =>
    go(address("queues", { state: "all", text: sought.value.trim(), prefix: prefix.value })));
  if (!text) return [heading.element, form];

  heading.offer(button("Refresh", () => refresh(context)));
  const search = new JobSearch({ text }, "job", "all queues and their past runs");
  /** @type {Queue[]} */
  let queues = [];
  const list = new List(context, {
    async load(after) {
      queues = await loadQueues(context);
      const page = await search.run(chain(context, queues), after);
      page.data.sort((a, b) => Number(b.order_key === text) - Number(a.order_key === text));
      return page;
    },
    identify: (/** @type {Row} */ { queue, job, state, outcome, attempt }) =>
      `${queue} ${job} ${state} ${outcome} ${attempt}`,
    columns: () => columns(context),
    nothing: "No job or past run has this text in its id, keys, value or error.",
    above: () => [paragraph(muted(search.summary + gapNote(queues)))],
  });
  return [heading.element, form, search.element, ...list.elements];
}
