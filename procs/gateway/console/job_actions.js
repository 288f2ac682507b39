// job_actions.js - what a user can do to the jobs of a queue.

import { ask, attempt } from "./dialog.js";
import { code, paragraph } from "./dom.js";
import { field, input } from "./fields.js";
import * as format from "./format.js";
import { jobsTable } from "./job_cells.js";
import { Journal } from "./journal.js";
import { findQueue } from "./queue_actions.js";
import { nullIfLimited } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./dialog.js").Tools} Tools */
/** @typedef {import("./jobs.js").Job} Job */

/**
 * Jobs of one queue: the `items`, or else the `ready` ones that it had when the user asked. Jobs
 * that fail at once come back, so a move must not wait for an empty queue. `from` selects the dead
 * letters of one queue among those. `isRow` marks the button of a row. That always asks, because
 * the rows may have moved just before the click.
 * @typedef {{key: string, isRow?: boolean, from?: string} & ({items: Job[], ready?: undefined}
 *   | {items?: undefined, ready: number})} Jobs
 */

const BATCH_JOBS = 1000;
const NAMED_JOBS = 5;

/** @param {Jobs} jobs */
const idsOf = ({ items }) => items?.flatMap(({ job }) => job ?? []);

/** @param {Context} context @param {Jobs} jobs */
const shown = (context, { key, items }) => (items ? [jobsTable(context, key, items)] : []);

/**
 * The words that name some jobs.
 * @param {Jobs} jobs
 */
function named(jobs) {
  const { key, from, ready = 0 } = jobs;
  const ids = idsOf(jobs);
  if (from) return ["the dead letters of ", code(from), " in ", code(key)];
  if (!ids) return [`the ${format.several(ready, "ready job")} of `, code(key)];
  if (ids.length > NAMED_JOBS) return [`${format.count(ids.length)} chosen jobs of `, code(key)];
  return [ids.length === 1 ? "the job " : "the jobs ", code(ids.join(", ")), " of ", code(key)];
}

/**
 * Moves or removes jobs in as many steps as it takes, and says how many it found.
 * @param {Tools} tools @param {"move" | "remove"} call @param {Jobs} which @param {string} done
 * @param {string} [to] @param {number} [blocked] how many jobs may follow the ready ones
 */
async function inSteps({ write, progress }, call, which, done, to, blocked = 0) {
  const { key, ready = 0 } = which;
  const ids = idsOf(which);
  const expected = ids ? ids.length : ready;
  const wanted = expected + blocked;
  let total = 0;
  for (let start = 0; start < wanted;) {
    const jobs = ids?.slice(start, start + BATCH_JOBS);
    const step = write(`/queue/${call}`, { key, to, jobs });
    // The user learns of a limit at the first step. Later, it only slows the work down.
    const answer = await (start === 0 ? step : step.catch(nullIfLimited));
    if (!answer) continue;
    const { moved, removed, more } = answer;
    total += moved ?? removed;
    progress(`${format.count(total)} of ${format.count(wanted)}…`);
    // Named jobs move in the order of the list. Naming them again would chase those that return.
    start += more ? moved : jobs?.length ?? wanted;
  }
  const why = to === key ? "had become ready, or left the queue" : "had left the queue";
  const missing = total < expected ? ` ${format.count(expected - total)} ${why}.` : "";
  return `${done} ${format.several(total, "job")}.${missing}`;
}

/**
 * Jobs move in the order in which they are named. A list goes by priority, which must not reorder
 * the jobs of an order key. Returns the same array if no key has several priorities.
 * @param {Job[]} jobs in the order of their list
 */
function inKeyOrder(jobs) {
  const keyed = jobs.filter(({ order_key }) => order_key);
  const last = new Map(keyed.map(({ order_key, priority }) => [order_key, priority]));
  const mixed = new Set(keyed.filter(({ order_key, priority }) => last.get(order_key) !== priority)
    .map(({ order_key }) => order_key));
  if (mixed.size === 0) return jobs;
  const late = keyed.filter(({ order_key }) => mixed.has(order_key))
    .sort((one, other) => (other.age ?? 0) - (one.age ?? 0));
  return [...jobs.filter(({ order_key }) => !mixed.has(order_key)), ...late];
}

/**
 * Lists the ready jobs of a queue, with their ages at the start.
 * @param {Context} context @param {Tools} tools @param {string} key
 */
async function listAll({ client }, { signal, progress }, key) {
  /** @type {Job[]} */
  const jobs = [];
  const began = performance.now();
  for (let after, hasMore = true; hasMore;) {
    /** @type {import("./client.js").Query} */
    const query = { key, values: false, limit: BATCH_JOBS, after };
    const seconds = (performance.now() - began) / 1000;
    /** @type {{data: Job[], next?: string}?} */
    const page = await client.json("/queue/items", { query, signal }).catch(nullIfLimited);
    if (!page) continue;
    jobs.push(...page.data.map((job) => ({ ...job, error: "", age: (job.age ?? 0) - seconds })));
    progress(`Listed ${format.several(jobs.length, "job")}…`);
    after = page.next;
    hasMore = after !== undefined;
  }
  return jobs;
}

/**
 * Like inSteps. Queues may share their dead-letter queue, so it takes those of one by name.
 * @param {Context} context @param {Tools} tools @param {"move" | "remove"} call
 * @param {Jobs} jobs @param {string} done @param {string} [to]
 */
async function change(context, tools, call, jobs, done, to) {
  const { key, from } = jobs;
  if (!from) return inSteps(tools, call, jobs, done, to);
  const all = await listAll(context, tools, key);
  const own = all.filter((job) => job.from === from);
  const items = inKeyOrder(own);
  const others = all.length - own.length;
  // Only the server knows the order of two jobs that have the same age.
  const needsServer = call === "move" && others === 0 && items !== own;
  const which = needsServer ? { key, ready: own.length } : { key, items };
  const report = await inSteps(tools, call, which, done, to);
  return others > 0 ? `${report} Left ${format.several(others, "job")} of other origin.` : report;
}

/** @param {Context} context @param {Jobs} jobs @param {() => void} [onDone] */
export function retryJobs(context, jobs, onDone) {
  const asks = jobs.isRow || !jobs.items;
  const isOne = jobs.items?.length === 1;
  (asks ? ask : attempt)(context, {
    title: isOne ? "Retry this job?" : "Retry dead letters",
    body: [paragraph("This returns ", ...named(jobs),
      ` to where ${isOne ? "it" : "each"} came from. The attempts start again.`),
    ...(asks ? shown(context, jobs) : [])],
    verb: "Retry",
    run: (tools) => change(context, tools, "move", jobs, "Retried"),
  }, onDone);
}

/**
 * A job with steps would return to its sleep or wait at once, which only a signal ends. So such a
 * job keeps its delay, and the user may signal it.
 * @param {Context} context @param {Jobs} jobs @param {() => void} [onDone]
 */
export function runNow(context, jobs, onDone) {
  const { key, isRow, items = [] } = jobs;
  /** @type {Map<Job, Journal>} */
  const waiting = new Map();

  /** @param {Tools} tools */
  async function run(tools) {
    if (isRow) {
      // The delay may have ended while the user was reading, and a move would break a lease.
      const query = { key, job: items[0].job, values: false };
      const { data: [job] } = await context.client.get("/queue/items", query);
      if (job?.state === "leased") return "The job is already running.";
    }
    for (const job of items.filter(({ journal_bytes }) => journal_bytes)) {
      const journal = new Journal(context, key, job.job ?? "");
      while (await journal.follow(job).catch(nullIfLimited) === null) tools.signal.throwIfAborted();
      if (journal.pauseOf({ ...job, state: "delayed" })) waiting.set(job, journal);
    }
    const others = { key, items: items.filter((job) => !waiting.has(job)) };
    return [
      others.items.length > 0 && await inSteps(tools, "move", others, "Ended the delay of", key),
      waiting.size > 0 && `${format.several(waiting.size, "job")} will go on waiting: ` +
        "only a signal ends a sleep or a wait.",
    ].filter(Boolean).join(" ");
  }

  (isRow ? ask : attempt)(context, {
    title: isRow ? "Run this job now?" : "Run now",
    body: [paragraph("This ends the delay of ", ...named(jobs), "."),
      ...(isRow ? shown(context, jobs) : [])],
    verb: "Run now",
    run,
  }, () => {
    onDone?.();
    if (items.length === 1) waiting.get(items[0])?.sendSignal({ ...items[0], state: "delayed" });
  });
}

/**
 * @param {Context} context @param {Jobs} jobs
 * @param {(to: string) => void} [onDone] gets the other queue
 */
export function moveJobs(context, jobs, onDone) {
  const { key, state } = context.params;
  const to = input(state === "dead" ? key : context.who.prefix, { required: "" });
  const isAll = !jobs.items && !jobs.from;
  ask(context, {
    title: "Move to another queue",
    body: [
      paragraph("This moves ", ...named(jobs), isAll ? ", and any that they block" : "",
        ". The attempts start again."),
      field("To the queue", to),
      ...shown(context, jobs),
    ],
    verb: "Move",
    async run(tools) {
      if (!isAll) return change(context, tools, "move", jobs, "Moved", to.value);
      const { delayed = 0, leased = 0, blocked = 0 } = await findQueue(context, jobs.key) ?? {};
      const done = await inSteps(tools, "move", jobs, "Moved", to.value, blocked);
      const left = (blocked > 0 && await findQueue(context, jobs.key).catch(nullIfLimited)) ||
        { delayed, leased, blocked: 0 };
      if (!left.blocked && left.delayed + left.leased === 0) return done;
      const rest = (left.blocked ? `${format.count(left.blocked)} blocked, ` : "") +
        `${format.count(left.delayed)} delayed and ${format.count(left.leased)} leased`;
      return `${done} ${rest} ones stay in this queue.`;
    },
  }, () => onDone?.(to.value));
}

/** @param {Context} context @param {Jobs} jobs */
export function purgeLetters(context, jobs) {
  ask(context, {
    title: "Purge these dead letters?",
    body: [paragraph("This removes ", ...named(jobs), ". It cannot be undone.")],
    verb: "Purge",
    destroys: true,
    run: (tools) => change(context, tools, "remove", jobs, "Purged"),
  });
}

/** @param {Context} context @param {Jobs} jobs @param {() => void} [onDone] */
export function removeJobs(context, jobs, onDone) {
  ask(context, {
    title: jobs.items?.length === 1 ? "Remove this job?" : "Remove these jobs?",
    body: [paragraph("This removes ", ...named(jobs), ". It cannot be undone."),
      ...shown(context, jobs)],
    verb: "Remove",
    destroys: true,
    run: (tools) => change(context, tools, "remove", jobs, "Removed"),
  }, onDone);
}
