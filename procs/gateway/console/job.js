// job.js - the view of one job, also after it has left its queue.

import { hasStatus, isFinal } from "./client.js";
import { contentOf, viewer } from "./content.js";
import { button, card, code, empty, hint, html, link, table, tiles } from "./dom.js";
import * as format from "./format.js";
import { moveJobs, removeJobs, retryJobs, runNow } from "./job_actions.js";
import { membersOf, nameOf, wholeError } from "./job_cells.js";
import { batchLink, jobLink, orderKeyLink, queueLink, TABS } from "./jobs.js";
import { Journal } from "./journal.js";
import { findQueue } from "./queue_actions.js";
import { holdOf } from "./queue_activity.js";
import { address, go } from "./route.js";
import {
  loadRuns, loadRunsOfJob, mayRunAgain, outcomeOf, outcomeText, runAgain, runsCard, runsNote,
} from "./runs.js";
import { Heading, Live } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./jobs.js").Job} Job */
/** @typedef {import("./queue_actions.js").Queue} Queue */
/** @typedef {import("./runs.js").Run} Run */
/** @typedef {import("./runs.js").Runs} Runs */

/**
 * What other queues know of a job that is not in this one.
 * @typedef {object} Trace
 * @property {Queue[]} origins the queues whose dead letters this one takes
 * @property {string} [holder] the queue that has the job
 * @property {string} [recorder] without a holder, the queue that has its runs
 */

const LISTED_QUEUES = 1000;
const SEARCHED_ORIGINS = 20;

/** @type {Record<string, string | undefined>} by the outcome of the last run */
const ENDS = {
  completed: "This job has completed.",
  acknowledged: "Its worker has finished this job.",
};

/** @param {Context} context @param {string} key @param {string} job */
const has = async ({ client }, key, job) =>
  (await client.get("/queue/items", { key, job, values: false })).data.length > 0;

/**
 * Looks in the queue's dead letters, and in the queues to which a retry sends its jobs.
 * @param {Context} context @param {Queue} queue @param {string} job
 * @param {string} [from] the job's origin, if it is known
 * @returns {Promise<Trace>}
 */
async function trace(context, queue, job, from) {
  const { client, who: { prefix } } = context;
  /** @type {{data: Queue[]}} */
  const { data } = await client.get("/queue/list", { prefix, limit: LISTED_QUEUES });
  const origins = data.filter(({ key, dead }) => (from ? key === from : dead === queue.key))
    .slice(0, SEARCHED_ORIGINS);
  const dead = queue.dead && queue.dead_length ? [queue.dead] : [];
  for (const key of [...dead, ...origins.map((origin) => origin.key)]) {
    if (await has(context, key, job)) return { origins, holder: key };
  }
  for (const { key } of origins.filter(({ keep_runs }) => keep_runs)) {
    if ((await loadRuns(context, { key, job, limit: 1 })).data.length > 0) {
      return { origins, recorder: key };
    }
  }
  return { origins };
}

/** @param {Job} job @param {Job} [before] the same job, as it was last seen */
const hasRestarted = ({ age = 0, bytes }, before) =>
  before && (bytes !== before.bytes || age < (before.age ?? 0));

/** @param {Record<string, string>} headers */
const headersCard = (headers) => card("Headers", table(Object.entries(headers),
  [["Name", ([name]) => code(name), "wide"], ["Text", ([, text]) => code(text), "wide"]]));

/**
 * Returns the card with the cache entry in which a worker has stored a job's result, if any.
 * @param {Context} context @param {string} key @param {string} id
 */
async function loadResult({ client, signal }, key, id) {
  try {
    const { data, encoding } = await client.get("/cache/get", { key: `${key}/result/${id}` });
    return viewer("Result", `${id}.result`, contentOf({ value: data, encoding }), signal);
  } catch (error) {
    if (isFinal(error)) return undefined; // It is missing, or its key would be too long.
    throw error;
  }
}

/** @param {Context} context @param {string} key @param {string} id */
export function jobView(context, key, id) {
  const heading = new Heading(code(id), [link(address("queues"), "Queues"), queueLink(key)]);
  /** @type {{key: string, items: Job[]}} with the job, once its value is loaded */
  const jobs = { key, items: [] };
  /** @param {import("./route.js").Params} place */
  const open = (place) => context.signal.aborted || go(address("queues", place));
  /** @type {Trace | undefined} It takes several requests, so it lasts until the job moves. */
  let elsewhere;
  /** @type {Node | undefined} Only a restart changes the value, so it is kept until then. */
  let valueCard;
  /** @type {Node[]} Its headers come with the value. */
  let headerCards = [];
  /** @type {string | undefined} */
  let name;
  /** @type {Node | undefined} stands for the value of a large job that has left its queue */
  let previewCard;
  /** @type {Node | undefined} */
  let resultCard;
  let journal = new Journal(context, key, id);

  /** @param {Partial<Job> & {preview?: string}} item the job, or one of its runs */
  function noteValue(item) {
    const { value, preview, encoding, headers } = item;
    if (value !== undefined) {
      valueCard = viewer("Value", id, contentOf({ value, encoding }), context.signal);
      headerCards = headers ? [headersCard(headers)] : [];
      name = nameOf(membersOf(item));
    } else if (preview !== undefined) {
      previewCard ??= viewer("Beginning of the value", `${id}.preview`,
        contentOf({ value: preview, encoding }), context.signal);
    }
  }

  /** @returns {Promise<{queue: Queue, job?: Job, runs: Runs & {key: string}}>} */
  async function load() {
    const queue = await findQueue(context, key);
    if (!queue) throw new Error("This queue does not exist.");
    /** @type {{data: (Job | undefined)[]}} */
    const { data: [job] } = await context.client
      .get("/queue/items", { key, job: id, values: !valueCard }).catch((error) => {
        if (!hasStatus(error, 400)) throw error;
        throw new Error("No job can have this id. Check that you have copied all of it.");
      });
    if (job && hasRestarted(job, jobs.items[0])) {
      [valueCard, jobs.items, journal] = [undefined, [], new Journal(context, key, id)];
      return load();
    }
    const runs = await loadRunsOfJob(context, queue, id, job?.from);
    if (job) await journal.follow(job);
    else journal.recall(runs.data[0] ?? {});
    if (job) jobs.items = [{ ...jobs.items[0], ...job }];
    for (const item of [job ?? {}, ...runs.data]) if (!valueCard) noteValue(item);
    if (!job) resultCard ??= await loadResult(context, key, id);
    if (job || (elsewhere?.holder && !await has(context, elsewhere.holder, id))) {
      elsewhere = undefined;
    }
    if (!job && !ENDS[runs.data[0]?.outcome]) {
      elsewhere ??= await trace(context, queue, id, jobs.items[0]?.from);
    }
    return { queue, job, runs };
  }

  /**
   * Says what has become of a job that is not in this queue.
   * @param {Queue} queue @param {Run} [last]
   */
  function whereabouts(queue, last) {
    const end = last && ENDS[outcomeOf(last)];
    if (end) return [end];
    const { holder, recorder } = elsewhere ?? {};
    const there = (/** @type {string} */ other) =>
      link(address("queues", { key: other, job: id }), code(other));
    const kind = holder === queue.dead ? "a dead letter " : "";
    if (holder) return [`This job is ${kind}in `, there(holder), "."];
    if (recorder) return ["This job has left this queue. Its runs are in ", there(recorder), "."];
    if (last) return ["This job is no longer in this queue."];
    if (resultCard) return ["This job has completed."];
    return [jobs.items.length > 0
      ? "This job has left its queue. It has completed, unless it was removed, moved or expired."
      : "This job is not in this queue. It may be done, moved or removed."];
  }

  /** @param {Queue} queue @param {Runs & {key: string}} runs */
  function drawDeparted(queue, runs) {
    /** @type {(Run | undefined)[]} */
    const [last] = runs.data;
    const again = () => last && runAgain(context, key, last, (job) => open({ key, job }));
    heading.offer(...(last && mayRunAgain(context, last)
      ? [button("Run again", again, "primary")] : []));
    const results = resultCard ? [resultCard] : [];
    // The runs of a dead letter are in the queues that it may have come from.
    const isNoted = last || !(elsewhere?.holder || elsewhere?.origins.length);
    const notes = isNoted ? [runsNote(context, queue, runs.oldest)] : [];
    if (!last) return [empty(...whereabouts(queue)), ...notes, ...results];
    return [
      ...(name ? [html("h2", { class: "name" }, code(name))] : []),
      hint(...whereabouts(queue, last)),
      tiles({
        "Last outcome": outcomeText(last),
        "Ended": `${format.span(last.ended_ago)} ago`,
        ...(last.order_key &&
          { "Order key": orderKeyLink({ key, order_key: last.order_key }) }),
        ...(last.fair_key && { "Fair key": code(last.fair_key) }),
        ...(last.priority && { Priority: format.count(last.priority) }),
        "Age": format.span(last.age),
        "Size": format.several(last.bytes, "byte"),
      }),
      ...journal.cards,
      runsCard(context, id, runs),
      ...results,
      ...[valueCard ?? previewCard ?? []].flat(),
      ...headerCards,
      ...notes,
    ];
  }

  /** @param {{queue: Queue, job?: Job, runs: Runs & {key: string}}} found */
  function draw({ queue, job, runs }) {
    if (!job || !valueCard) return drawDeparted(queue, runs);
    const retry = () => retryJobs(context, jobs, () => open({ key: jobs.items[0].from, job: id }));
    const signal = () => journal.sendSignal(jobs.items[0]);
    const pause = journal.pauseOf(job); // “Run now” does not end a sleep or a wait.
    heading.offer(...(context.mayWrite ? [
      ...(job.from ? [button("Retry", retry, "primary")] : []),
      ...(job.state === "delayed"
        ? [button("Run now", () => runNow(context, jobs), pause ? "" : "primary")] : []),
      button("Send signal", signal, pause?.kind === "wait" ? "primary" : ""),
      button("Move", () => moveJobs(context, jobs, (to) => open({ key: to, job: id }))),
      button("Remove", () => removeJobs(context, jobs, () => open({ key })), "danger"),
    ] : []));
    const hold = job.state === "leased" ? null : holdOf(queue);
    const due = TABS[job.state ?? "ready"].due;
    return [
      ...(name ? [html("h2", { class: "name" }, code(name))] : []),
      ...journal.notes(job),
      ...(hold ? [hint(hold.note)] : []),
      tiles({
        State: job.from && job.state === "ready" ? "dead letter" : job.state ?? format.NONE,
        ...(due && { [due]: format.span(job.due) }),
        ...(job.held !== undefined && { "Held for": format.span(job.held) }),
        ...(job.consumer && { Consumer: code(job.consumer) }),
        ...(job.unique && { "Unique name": code(job.unique) }),
        ...(job.order_key &&
          { "Order key": orderKeyLink({ key, order_key: job.order_key }) }),
        ...(job.fair_key && { "Fair key": code(job.fair_key) }),
        ...(job.batch && { Batch: batchLink(job.batch) }),
        ...(job.parent && { Parent: jobLink(job.parent.queue, job.parent.job) }),
        ...(job.children &&
          { Children: link(address("batches", { key: job.children, state: "open" }), "Show") }),
        ...(job.priority && { Priority: format.count(job.priority) }),
        Attempts: format.count(job.attempts),
        Age: format.span(job.age),
        Size: format.several(job.bytes, "byte"),
        ...(job.from && { "Dead letter from": queueLink(job.from) }),
      }),
      ...(job.error ? [card("Error", wholeError(job.error))] : []),
      ...journal.cards,
      ...(runs.data.length > 0 ? [runsCard(context, id, runs)] : []),
      valueCard,
      ...headerCards,
    ];
  }

  return [heading.element, ...new Live(context, { load, draw }).elements];
}
