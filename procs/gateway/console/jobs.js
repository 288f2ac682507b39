// jobs.js - the views of one queue with its jobs, and of one job.

import { hasStatus } from "./client.js";
import { contentOf, preview, viewer } from "./content.js";
import {
  badge, button, buttons, card, code, empty, hint, html, link, muted, paragraph, tabLink, tiles,
  update,
} from "./dom.js";
import { input, searchForm } from "./fields.js";
import * as format from "./format.js";
import { List, PAGE_ROWS } from "./list.js";
import * as actions from "./queue_actions.js";
import { address, go } from "./route.js";
import { FULL_LEVEL, Heading, isUpgrading, Live, refresh } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./queue_actions.js").Queue} Queue */

/**
 * An item of /queue/items. One that was pushed below level 3 may have no `job` yet.
 * @typedef {Partial<import("./content.js").Encoded> & {job?: string, bytes: number,
 *   attempts: number, age?: number, due?: number, error?: string, from?: string,
 *   state?: string}} Job
 */

const PREVIEWED_BYTES = 4096;
const ERROR_CHARACTERS = 120;
const JOB_ID = /^j[0-9a-f]{8,}$/;
const SEARCHED_BYTES = 16 * 1024; // of one value
const SEARCH_PAGE_JOBS = 200;
const SEARCH_PAGES = 25;

/** @type {Record<string, {title: string, count: (queue: Queue) => number, due?: string}>} */
const TABS = {
  ready: { title: "Ready", count: ({ length }) => length },
  leased: { title: "Leased", count: ({ leased }) => leased, due: "Lease ends in" },
  delayed: { title: "Delayed", count: ({ delayed }) => delayed, due: "Ready in" },
  dead: { title: "Dead letters", count: ({ dead_length }) => dead_length ?? 0 },
};

/** @param {string} key @param {string} [state] */
export const queueLink = (key, state) => link(address("queues", { key, state }), code(key));

/**
 * Some languages put the cause before their stack trace, and others after it.
 * @param {Job} job
 */
function errorCell({ error }) {
  if (!error) return format.NONE;
  const letters = [...error.trim().replace(/\s+/g, " ")];
  const excess = letters.length - ERROR_CHARACTERS;
  if (excess > 0) letters.splice(ERROR_CHARACTERS / 2, excess, "…");
  return html("span", { class: "error" }, code(letters.join("")));
}

/**
 * No call searches jobs, so this reads pages until it has enough rows, or has read too many.
 * @param {Context} context @param {import("./client.js").Query} query @param {string} text
 */
async function searchJobs({ client, signal }, query, text) {
  const wanted = text.toLowerCase();
  /** @param {Job} item */
  const matches = ({ job, value, encoding, error }) =>
    [job, encoding ? "" : value, error].some((part) => part?.toLowerCase().includes(wanted));
  /** @type {Job[]} */
  const data = [];
  let { after } = query;
  let [searched, large] = [0, 0];
  for (let pages = 0; pages < SEARCH_PAGES && data.length < PAGE_ROWS; pages++) {
    /** @type {{data: Job[], next?: string}} */
    const page = await client.json("/queue/items",
      { query: { ...query, after, limit: SEARCH_PAGE_JOBS, max_bytes: SEARCHED_BYTES }, signal });
    data.push(...page.data.filter(matches));
    searched += page.data.length;
    large += page.data.filter(({ value }) => value === undefined).length;
    after = page.next;
    if (!after) break;
  }
  const summary = [
    `Searched ${format.several(searched, "job")} of this tab for “${format.visible(text)}”.`,
    large > 0 && `${format.several(large, "value")} of more than 16 KiB could not be searched.`,
    after && "Next searches the following jobs.",
  ].filter(Boolean).join(" ");
  return { data, next: after?.toString(), isCostly: true, summary };
}

/** @param {Queue} queue @param {string} state the present one @param {string} [text] searched */
function tabLinks(queue, state, text) {
  const tabs = Object.entries(TABS).filter(([name]) => queue.dead || name !== "dead");
  return tabs.map(([name, { title, count }]) => {
    const isAlarming = name === "dead" && count(queue) > 0;
    const place = address("queues", { key: queue.key, state: name, text });
    return tabLink(place, name === state, title, " ",
      badge(format.count(count(queue)), isAlarming ? "bad" : "info"));
  });
}

/** @param {Context} context @param {Queue} queue */
function overview(context, queue) {
  const { paused, oldest, lease, max_attempts, dead } = queue;
  const notes = [
    paused && "This queue is paused. It takes new jobs, but consumers get none.",
    isUpgrading(context) && `The cluster is at level ${context.cluster.level}. Retry, move, ` +
      `remove, pause and purge need level ${FULL_LEVEL}: upgrade the other nodes.`,
    context.mayWrite && !actions.mayChange(context, queue) &&
      "This key cannot change the queue, because its dead letters go outside the key's prefix.",
  ];
  return [
    html("div", { class: "stack" }, ...notes.flatMap((note) => (note ? [hint(note)] : []))),
    tiles({
      "Oldest ready job": format.span(queue.length > 0 ? oldest : null),
      "Lease": format.seconds(lease),
      "Max. attempts": format.count(max_attempts),
      "Dead-letter queue": dead ? queueLink(dead) : format.NONE,
    }),
  ];
}

/** @param {Context} context @param {() => Queue} latest @param {string} state */
function queueButtons(context, latest, state) {
  const { key, paused } = latest();
  if (!actions.mayChange(context, latest())) return [];
  const pause = button(paused ? "Resume" : "Pause", () => actions.setPaused(context, key, !paused));
  const purge = button("Purge", () => actions.purgeQueue(context, key), "danger");
  return [
    button("New job", () => actions.addJob(context, key), "primary"),
    button("Settings", () => actions.editSettings(context, latest())),
    // Above the dead letters or a search, Purge would seem to mean those jobs.
    ...(isUpgrading(context) ? [] : state === "dead" || context.params.text ? [pause]
      : [pause, purge]),
    button("Delete queue", () => actions.deleteQueue(context, key), "danger"),
  ];
}

/** @param {Context} context @param {string} key */
export function queueView(context, key) {
  const state = Object.keys(TABS).find((name) => name === context.params.state) ?? "ready";
  const tab = TABS[state];
  const { text } = context.params;
  const heading = new Heading(code(key), [link(address("queues"), "Queues")]);
  /** @type {Queue} as it was last seen */
  let queue;
  /** The queue that has the jobs of this tab. */
  const holder = () => (state === "dead" ? queue.dead : undefined) ?? key;
  const maySteer = () => actions.mayChange(context, queue) && !isUpgrading(context);
  /** @type {string[]} */
  let chosen = [];
  let summary = ""; // of a search

  /** @param {string | undefined} after */
  async function load(after) {
    const found = await actions.findQueue(context, key);
    if (!found) {
      heading.offer();
      throw new Error("This queue does not exist.");
    }
    queue = found;
    if (state === "dead" && !queue.dead_length) return { data: [] };
    const query = { key: holder(), state: state === "dead" ? "ready" : state, after };
    if (!text) {
      return context.client.get("/queue/items",
        { ...query, limit: PAGE_ROWS, max_bytes: PREVIEWED_BYTES });
    }
    const page = await searchJobs(context, query, text);
    summary = page.summary;
    return page;
  }

  /** @param {typeof actions.retryJobs} action @param {string[]} ids */
  const apply = (action, ids) =>
    action(context, { key: holder(), ids }, () => list.choose(ids, false));

  /** @param {Job} job */
  const jobButtons = ({ job, from }) => (job ? buttons(
    ...(from ? [button("Retry", () => apply(actions.retryJobs, [job]), "quiet", job)] : []),
    button("Remove", () => apply(actions.removeJobs, [job]), "quiet danger", job)) : "");

  /** @param {Job[]} jobs */
  function columns(jobs) {
    /** @type {import("./dom.js").Column<Job>[]} */
    const all = [
      ["Job", ({ job }) => (job ? link(address("queues", { key: holder(), job }), code(job))
        : format.NONE), "id"],
      ["Value", preview, "wide"],
    ];
    if (jobs.some(({ error }) => error)) all.push(["Error", errorCell, "wide"]);
    if (jobs.some(({ from }) => from)) {
      all.push(["From", ({ from }) => (from ? queueLink(from) : format.NONE)]);
    }
    all.push(["Attempts", ({ attempts }) => format.count(attempts), "number"],
      ["Age", ({ age }) => format.span(age), "number"]);
    if (tab.due) all.push([tab.due, ({ due }) => format.span(due), "number"]);
    if (maySteer()) all.push(["Actions", jobButtons, "actions"]);
    return all;
  }

  /** @param {Job[]} jobs @param {string[]} ids */
  function listButtons(jobs, ids) {
    chosen = ids;
    if (!maySteer() || jobs.length + ids.length === 0) return null;
    const mayRetry = jobs.some(({ from }) => from);
    const all = () => ({ key: holder(), ready: tab.count(queue) });
    if (ids.length > 0) {
      return [
        ...(mayRetry ? [button("Retry chosen", () => apply(actions.retryJobs, chosen))] : []),
        button("Move chosen", () => apply(actions.moveJobs, chosen)),
        button("Remove chosen", () => apply(actions.removeJobs, chosen), "danger"),
      ];
    }
    if (tab.due || text) return []; // “All” would seem to mean the jobs that were found.
    const purge = () => actions.purgeQueue(context, holder());
    return [
      ...(mayRetry ? [button("Retry all", () => actions.retryJobs(context, all()))] : []),
      button("Move all", () => actions.moveJobs(context, all())),
      ...(state === "dead" ? [button("Purge dead letters", purge, "danger")] : []),
    ];
  }

  const sought = input(text, { placeholder: "or text in a job" });
  function find() {
    const typed = sought.value.trim();
    go(address("queues",
      JOB_ID.test(typed) ? { key: holder(), job: typed } : { key, state, text: typed }));
  }
  const tabs = html("nav", { class: "tabs", "aria-label": "States" });
  const finder = searchForm({ "Job id": sought }, "Find", find);
  const bar = html("div", { "class": "bar", "data-key": "tabs" }, tabs, finder);

  function above() {
    heading.offer(...queueButtons(context, () => queue, state),
      ...(text ? [button("Refresh", () => refresh(context))] : []));
    update(tabs, ...tabLinks(queue, state, text));
    finder.hidden = isUpgrading(context);
    return [...overview(context, queue), bar, ...(summary ? [paragraph(muted(summary))] : [])];
  }

  const nothing = text ? "No job of this tab has this text in its id, value or error."
    : state === "dead" ? "No dead letters." : `No jobs are ${state}.`;
  const identify = (/** @type {Job} */ { job }) => job;
  /** @type {List<Job>} */
  const list = new List(context, { load, identify, columns, nothing, above, actions: listButtons });
  return [heading.element, ...list.elements];
}

/** @param {Context} context @param {string} key @param {string} id */
export function jobView(context, key, id) {
  const heading = new Heading(code(id), [link(address("queues"), "Queues"), queueLink(key)]);
  const jobs = { key, ids: [id] };
  const leave = () => context.signal.aborted || go(address("queues", { key }));
  /** @type {Node | undefined} The value of a job never changes, so it is loaded once. */
  let valueCard;

  async function load() {
    const queue = await actions.findQueue(context, key);
    if (!queue) throw new Error("This queue does not exist.");
    /** @type {{data: (Job | undefined)[]}} */
    const { data: [job] } = await context.client
      .get("/queue/items", { key, job: id, values: !valueCard }).catch((error) => {
        if (!hasStatus(error, 400)) throw error;
        throw new Error("No job can have this id. Check that you have copied all of it.");
      });
    if (job?.value !== undefined) {
      valueCard = viewer("Value", id, contentOf({ ...job, value: job.value }), context.signal);
    }
    return { queue, job };
  }

  /** @param {{queue: Queue, job?: Job}} found */
  function draw({ queue, job }) {
    const retry = () => actions.retryJobs(context, jobs, leave);
    heading.offer(...(job && actions.mayChange(context, queue) ? [
      ...(job.from ? [button("Retry", retry, "primary")] : []),
      button("Move", () => actions.moveJobs(context, jobs, leave)),
      button("Remove", () => actions.removeJobs(context, jobs, leave), "danger"),
    ] : []));
    if (!job || !valueCard) {
      const there = address("queues", { key: queue.dead, job: id });
      return [empty("This job is not in this queue. It may be done, moved or removed. ",
        ...(queue.dead ? [link(there, "Look in the dead letters.")] : []))];
    }
    const due = TABS[job.state ?? "ready"].due;
    const error = html("pre", { class: "error" }, job.error ?? "");
    return [
      tiles({
        State: job.from && job.state === "ready" ? "dead letter" : job.state ?? format.NONE,
        ...(due && { [due]: format.span(job.due) }),
        Attempts: format.count(job.attempts),
        Age: format.span(job.age),
        Size: format.several(job.bytes, "byte"),
        ...(job.from && { "Dead letter from": queueLink(job.from) }),
      }),
      ...(job.error ? [card("Error", error)] : []),
      valueCard,
    ];
  }

  return [heading.element, ...new Live(context, { load, draw }).elements];
}
