// jobs.js - the views of one queue with its jobs, and of one job.

import { hasStatus } from "./client.js";
import { contentOf, preview, viewer } from "./content.js";
import { show } from "./dialog.js";
import {
  badge, button, buttons, card, code, empty, hint, html, link, muted, paragraph, table, tabLink,
  tiles, update,
} from "./dom.js";
import { input, searchForm } from "./fields.js";
import * as format from "./format.js";
import { JobSearch } from "./job_search.js";
import { jsonFault } from "./json.js";
import { List, PAGE_ROWS } from "./list.js";
import * as actions from "./queue_actions.js";
import { activityFacts, holdOf, QueueCharts, rateLimit } from "./queue_activity.js";
import { address, go } from "./route.js";
import { loadSchedules, scheduleCards } from "./schedules.js";
import { patternWarning } from "./topics.js";
import {
  BOUNDS_LEVEL, FULL_LEVEL, hasLevel, Heading, isUpgrading, Live, PRIORITIES_LEVEL, refresh,
} from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./queue_actions.js").Queue} Queue */

/**
 * An item of /queue/items. One that was pushed below level 3 may have no `job` yet.
 * @typedef {Partial<import("./content.js").Encoded> & {job?: string, bytes: number,
 *   attempts: number, age?: number, due?: number, error?: string, from?: string,
 *   priority?: number, unique?: string, order_key?: string, held?: number, state?: string,
 *   consumer?: string, batch?: string, headers?: Record<string, string>}} Job
 */

const PREVIEWED_BYTES = 4096;
const ERROR_CHARACTERS = 120;
const JOB_ID = /^j[0-9a-f]{8,}$/;
const NAMING_MEMBERS = ["task", "topic"];
const FIRST_MEMBER = /^\{"\w+": ?"([^"]*)",/;
const NAME_CHARACTERS = 120;
const KEY_CHARACTERS = 40;
const FAN_OUT_PART = /\/parts\/[0-9a-f]{32}\/(\d{3})$/; // its order key, which the libraries make
const PARSED_CHARACTERS = 64 * 1024;

/** @type {Record<string, {title: string, count: (queue: Queue) => number, due?: string}>} */
const TABS = {
  ready: { title: "Ready", count: ({ length }) => length },
  leased: { title: "Leased", count: ({ leased }) => leased, due: "Lease ends in" },
  delayed: { title: "Delayed", count: ({ delayed }) => delayed, due: "Ready in" },
  blocked: { title: "Blocked", count: ({ blocked }) => blocked ?? 0, due: "Delay ends in" },
  dead: { title: "Dead letters", count: ({ dead_length }) => dead_length ?? 0 },
};

/** @param {string} key @param {string} [state] */
export const queueLink = (key, state) => link(address("queues", { key, state }), code(key));

/** @param {string} key @param {string} [shown] */
export const batchLink = (key, shown = key) => link(address("batches", { key }), code(shown));

/**
 * A name in a row of jobs, which a long one would make many lines high.
 * @param {string} name
 */
function shortName(name) {
  const part = FAN_OUT_PART.exec(name);
  return part ? `part ${Number(part[1])}` : format.clip(name, KEY_CHARACTERS);
}

/**
 * @param {Context} context @param {import("./route.js").Params & {order_key: string}} place
 * @param {string} [shown]
 */
const orderKeyLink = (context, place, shown = place.order_key) =>
  (hasLevel(context, BOUNDS_LEVEL) ? link(address("queues", place), code(shown)) : code(shown));

/**
 * Loads a page of the jobs of an order key. An older node would list those of all keys.
 * @param {Context} context @param {import("./client.js").Query} query
 */
function loadJobsOfKey(context, query) {
  const refusal = new Error(`The jobs of an order key need level ${BOUNDS_LEVEL} on all nodes.`);
  if (!hasLevel(context, BOUNDS_LEVEL)) throw refusal;
  const read = (/** @type {Response} */ response) =>
    (response.headers.has("Preference-Applied") ? response.json() : Promise.reject(refusal));
  const headers = { Prefer: "handling=strict" };
  return context.client.send("/queue/items", read, { query, headers });
}

/** @param {Job} job @returns {Record<string, any>} empty unless its value is a JSON object */
function membersOf({ value = "", encoding }) {
  const mayBeObject = !encoding && value.length <= PARSED_CHARACTERS && /^\s*\{/.test(value);
  return mayBeObject && !jsonFault(value) ? JSON.parse(value) : {};
}

/**
 * Returns what a job is about: frameworks put that into a member of a JSON value.
 * @param {Record<string, any>} members
 */
function nameOf(members) {
  const name = NAMING_MEMBERS.map((member) => members[member])
    .find((found) => found && typeof found === "string");
  return name && format.clip(name, NAME_CHARACTERS);
}

/** @param {string} error */
const wholeError = (error) => html("pre", { class: "error" }, error);

/**
 * A command's stderr ends with its message. A library's error begins with it, and ends with the
 * indented frames of a stack. Go indents only every second line, and may be cut off in between.
 * @param {Context} context @param {Job} job
 */
export function errorCell(context, { job, error }) {
  if (!error) return format.NONE;
  const lines = error.trim().split(/\r?\n/);
  const last = lines[lines.length - 1];
  const endsWithStack = /^[ \t]/.test(last) || /^\t.*\.go:\d+$/.test(lines[lines.length - 2] ?? "");
  const message = endsWithStack ? lines[0] : last;
  const open = () => show(context, `Error of ${job}`, [wholeError(error)]);
  const made = button(format.visible(format.clip(message, ERROR_CHARACTERS)), open, "key error");
  made.title = error;
  return made;
}

/**
 * The name of a job if it has one, and its value without a beginning that would repeat the name.
 * For a task of Celery, its arguments stand for the value.
 * @param {Job} job
 */
function valueCell(job) {
  if (job.headers?.["insi-parts"]) {
    return html("span", {}, badge("final job of a fan-out", "info"), " ", preview(job));
  }
  const members = membersOf(job);
  const name = nameOf(members);
  if (!name) return preview(job);
  const { argsrepr, kwargsrepr } = members.headers ?? {};
  const parts = [argsrepr, kwargsrepr].filter((part) => typeof part === "string" && part !== "{}");
  const value = parts.join(" ") ||
    job.value?.replace(FIRST_MEMBER, (whole, text) => (text === name ? "…" : whole));
  return html("span", {}, html("strong", { class: "name" }, code(name)), " ", preview({ value }));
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

/** @param {Queue} queue @param {string} state the present one @param {string} order_key */
function orderKeyTabs({ key, dead }, state, order_key) {
  const isDead = state === "dead";
  return [
    tabLink(address("queues", { key, order_key }), !isDead, "Order key ", code(order_key)),
    ...(dead ? [tabLink(address("queues", { key, order_key, state: "dead" }), isDead,
      "Its dead letters")] : []),
    tabLink(address("queues", { key }), false, "All jobs"),
  ];
}

/** @param {Context} context @param {Queue} queue */
function overview(context, queue) {
  const { oldest, dead, topics = [] } = queue;
  const { blocked = 0, oldest_blocked, max_length, expire_after, discarded } = queue;
  const notes = [
    holdOf(queue)?.note,
    max_length && queue.length + queue.leased + queue.delayed + blocked >= max_length &&
      "This queue has reached its “Max. length”, and refuses the jobs of producers.",
    expire_after && !dead && discarded &&
      "This queue has no dead-letter queue, so it deletes jobs that exceed “Expire after”.",
    patternWarning(topics),
    isUpgrading(context) && `The cluster is at level ${context.cluster.level}. Retry, move, ` +
      `remove, pause and purge need level ${FULL_LEVEL}: upgrade the other nodes.`,
    context.mayWrite && !actions.mayChange(context, queue) &&
      "This key cannot change the queue, because its dead letters go outside the key's prefix.",
  ];
  return [
    html("div", { class: "stack" }, ...notes.flatMap((note) => (note ? [hint(note)] : []))),
    tiles({
      ...activityFacts(queue),
      "Oldest ready job": format.span(queue.length > 0 ? oldest : null),
      ...(blocked > 0 && { "Oldest blocked": format.span(oldest_blocked) }),
      ...(discarded && { "Expired and deleted": format.count(discarded) }),
    }),
  ];
}

/** @param {Queue} queue */
function settings(queue) {
  const { lease, max_attempts, max_leased, max_length, expire_after, dead, topics = [] } = queue;
  return [
    tiles({
      "Lease": format.seconds(lease),
      "Max. attempts": format.count(max_attempts),
      ...(max_leased && { "Max. leased": format.count(max_leased) }),
      ...(queue.rate_limit && { "Rate limit": rateLimit(queue) }),
      ...(max_length && { "Max. length": format.count(max_length) }),
      ...(expire_after && { "Expire after": format.seconds(expire_after) }),
      "Dead-letter queue": dead ? queueLink(dead) : format.NONE,
    }),
    ...(topics.length > 0 ? [paragraph(badge("consumer group", "info"),
      " Each event of ", code(topics.join(", ")), " becomes a job.",
      queue.order_by_topic ? " The jobs of one topic run in order." : "")] : []),
  ];
}

/** @param {Context} context @param {() => Queue} latest @param {string} state */
function queueButtons(context, latest, state) {
  const { key, pause_for } = latest();
  const paused = Boolean(latest().paused || pause_for);
  if (!actions.mayChange(context, latest())) return [];
  const pause = button(paused ? "Resume" : "Pause", () => actions.setPaused(context, key, !paused));
  const purge = button("Purge", () => actions.purgeQueue(context, key), "danger");
  // Above some of the jobs, Purge would seem to mean only those.
  const isSelection = state === "dead" || context.params.text || context.params.order_key;
  return [
    button("New job", () => actions.addJob(context, key), "primary"),
    button("Settings", () => actions.editSettings(context, latest())),
    ...(isUpgrading(context) ? [] : isSelection ? [pause] : [pause, purge]),
    button("Delete queue", () => actions.deleteQueue(context, key), "danger"),
  ];
}

/** @param {Context} context @param {string} key */
export function queueView(context, key) {
  const { order_key: orderKey } = context.params;
  const text = orderKey ? undefined : context.params.text;
  const states = orderKey ? ["dead"] : Object.keys(TABS);
  const state = states.find((name) => name === context.params.state) ?? "ready";
  const tab = TABS[state];
  /** The jobs of an order key are in one list, whatever their states. */
  const isMixed = Boolean(orderKey) && state !== "dead";
  const heading = new Heading(code(key), [link(address("queues"), "Queues")]);
  /** @type {Queue} as it was last seen */
  let queue;
  /** The queue that has the jobs of this tab. */
  const holder = () => (state === "dead" ? queue.dead : undefined) ?? key;
  const maySteer = () => actions.mayChange(context, queue) && !isUpgrading(context);
  const mayRunNow = (its = state) => its === "delayed" && hasLevel(context, PRIORITIES_LEVEL);
  /** @type {string[]} */
  let chosen = [];
  const charts = new QueueCharts();
  const search = text ? new JobSearch(context, text) : null;
  /** @type {import("./schedules.js").Schedules} */
  let schedules = { rows: [], hasMore: false };

  /** Neither a rate limit nor a name that is too long for schedules must hide the jobs. */
  async function updateSchedules() {
    try {
      schedules = await loadSchedules(context, key);
    } catch (error) {
      if (!hasStatus(error, 429) && !hasStatus(error, 400)) throw error;
    }
  }

  /** @param {string | undefined} after */
  async function load(after) {
    const found = await actions.findQueue(context, key);
    if (!found) {
      heading.offer();
      await updateSchedules();
      const names = format.visible(schedules.rows.map(({ name }) => name).join(", "));
      throw new Error(`This queue does not exist.${names && ` It has the schedules ${names}.`}`);
    }
    queue = found;
    charts.note(queue);
    const page = await loadJobs(after);
    await updateSchedules();
    return page;
  }

  /** @param {string | undefined} after */
  function loadJobs(after) {
    if (state === "dead" && !queue.dead_length) return { data: [] };
    const query = { key: holder(), state: state === "dead" ? "ready" : state, after };
    if (search) return search.run(query, tab.count(queue));
    const page = { ...query, limit: PAGE_ROWS, max_bytes: PREVIEWED_BYTES };
    return orderKey ? loadJobsOfKey(context, { ...page, state: undefined, order_key: orderKey })
      : context.client.get("/queue/items", page);
  }

  /** @param {typeof actions.retryJobs} action @param {string[]} ids */
  const apply = (action, ids) =>
    action(context, { key: holder(), ids }, () => list.choose(ids, false));

  /** @param {Job} job */
  const jobButtons = ({ job, from, state: its }) => (job ? buttons(
    ...(from ? [button("Retry", () => apply(actions.retryJobs, [job]), "quiet", job)] : []),
    ...(mayRunNow(its) ? [button("Run now", () => apply(actions.runNow, [job]), "quiet", job)]
      : []),
    button("Remove", () => apply(actions.removeJobs, [job]), "quiet danger", job)) : "");

  /** @param {Job[]} jobs */
  function columns(jobs) {
    /** @type {import("./dom.js").Column<Job>[]} */
    const all = [
      ["Job", ({ job }) => (job ? link(address("queues", { key: holder(), job }), code(job))
        : format.NONE), "id"],
      ["Value", valueCell, "wide"],
    ];
    if (isMixed) all.push(["State", (job) => job.state ?? format.NONE]);
    if (jobs.some(({ error }) => error)) {
      all.push(["Error", (job) => errorCell(context, job), "wide"]);
    }
    if (jobs.some(({ from }) => from)) {
      all.push(["From", ({ from }) => (from ? queueLink(from) : format.NONE)]);
    }
    if (!orderKey && jobs.some(({ order_key }) => order_key)) {
      const place = { key, state: state === "dead" ? state : undefined };
      all.push(["Order key", ({ order_key }) => (order_key
        ? orderKeyLink(context, { ...place, order_key }, shortName(order_key)) : format.NONE),
      "label"]);
    }
    if (jobs.some(({ batch }) => batch)) {
      all.push(["Batch", ({ batch }) => (batch ? batchLink(batch, shortName(batch)) : format.NONE),
        "label"]);
    }
    if (jobs.some(({ priority }) => priority)) {
      all.push(["Priority", ({ priority = 0 }) => format.count(priority), "number"]);
    }
    all.push(["Attempts", ({ attempts }) => format.count(attempts), "number"],
      ["Age", ({ age }) => format.span(age), "number"]);
    if (jobs.some(({ held }) => held !== undefined)) {
      all.push(["Held for", ({ held }) => format.span(held), "number"]);
    }
    if (jobs.some(({ consumer }) => consumer)) {
      all.push(["Consumer", ({ consumer }) => (consumer ? code(consumer) : format.NONE), "wide"]);
    }
    const dueTitle = isMixed ? "Due in" : tab.due;
    if (dueTitle) all.push([dueTitle, ({ due }) => format.span(due), "number"]);
    if (maySteer()) all.push(["Actions", jobButtons, "actions"]);
    return all;
  }

  /** @param {Job[]} jobs @param {string[]} ids */
  function listButtons(jobs, ids) {
    // Jobs move in the order in which they are named, and priorities must not reorder a key.
    const keyed = jobs.filter(({ job = "", order_key }) => order_key && ids.includes(job))
      .sort((a, b) => (b.age ?? 0) - (a.age ?? 0)).flatMap(({ job }) => job ?? []);
    chosen = [...ids.filter((id) => !keyed.includes(id)), ...keyed];
    if (!maySteer() || jobs.length + ids.length === 0) return null;
    const mayRetry = jobs.some(({ from }) => from);
    const all = () => ({ key: holder(), ready: tab.count(queue) });
    if (ids.length > 0) {
      return [
        ...(mayRetry ? [button("Retry chosen", () => apply(actions.retryJobs, chosen))] : []),
        ...(mayRunNow() ? [button("Run chosen now", () => apply(actions.runNow, chosen))] : []),
        button("Move chosen", () => apply(actions.moveJobs, chosen)),
        button("Remove chosen", () => apply(actions.removeJobs, chosen), "danger"),
      ];
    }
    if (tab.due || text || orderKey) return []; // “All” would seem to mean only these jobs.
    const purge = () => actions.purgeQueue(context, holder());
    return [
      ...(mayRetry ? [button("Retry all", () => actions.retryJobs(context, all()))] : []),
      button("Move all", () => actions.moveJobs(context, all())),
      ...(state === "dead" ? [button("Purge dead letters", purge, "danger")] : []),
    ];
  }

  const sought = input(text, { placeholder: "or text in value or error" });
  const soughtKey = input(orderKey);
  function find() {
    const typed = sought.value.trim();
    go(address("queues", JOB_ID.test(typed) ? { key: holder(), job: typed }
      : { key, state, text: typed, order_key: typed ? undefined : soughtKey.value }));
  }
  const tabs = html("nav", { class: "tabs", "aria-label": "States" });
  const finder = searchForm(
    { "Job id": sought, ...(hasLevel(context, BOUNDS_LEVEL) && { "Or order key": soughtKey }) },
    "Find", find);
  const bar = html("div", { "class": "bar", "data-key": "tabs" }, tabs, finder);

  function above() {
    heading.offer(...queueButtons(context, () => queue, state),
      ...(text ? [button("Refresh", () => refresh(context))] : []));
    update(tabs,
      ...(orderKey ? orderKeyTabs(queue, state, orderKey) : tabLinks(queue, state, text)));
    finder.hidden = isUpgrading(context);
    const summary = search?.summary ? [paragraph(muted(search.summary))] : [];
    const details = html("div", { class: "stack details" },
      charts.draw(), ...settings(queue), ...scheduleCards(schedules));
    return [...overview(context, queue), details, bar, ...summary];
  }

  const nothing = text ? "No job of this tab has this text in its id, value or error."
    : orderKey ? "No job of this tab has this order key."
    : state === "dead" ? "No dead letters." : `No jobs are ${state}.`;
  const identify = (/** @type {Job} */ { job }) => job;
  /** @type {List<Job>} */
  const list = new List(context, { load, identify, columns, nothing, above, actions: listButtons });
  return [heading.element, ...(search ? [search.element] : []), ...list.elements];
}

/** @param {Record<string, string>} headers */
const headersCard = (headers) => card("Headers", table(Object.entries(headers),
  [["Name", ([name]) => code(name), "wide"], ["Text", ([, text]) => code(text), "wide"]]));

/** @param {Context} context @param {string} key @param {string} id */
export function jobView(context, key, id) {
  const heading = new Heading(code(id), [link(address("queues"), "Queues"), queueLink(key)]);
  const jobs = { key, ids: [id] };
  const leave = () => context.signal.aborted || go(address("queues", { key }));
  /** @type {Node | undefined} The value of a job never changes, so it is loaded once. */
  let valueCard;
  /** @type {Node[]} Its headers come with the value. */
  let headerCards = [];
  /** @type {string | undefined} */
  let name;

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
      headerCards = job.headers ? [headersCard(job.headers)] : [];
      name = nameOf(membersOf(job));
    }
    return { queue, job };
  }

  /** @param {{queue: Queue, job?: Job}} found */
  function draw({ queue, job }) {
    const retry = () => actions.retryJobs(context, jobs, leave);
    heading.offer(...(job && actions.mayChange(context, queue) ? [
      ...(job.from ? [button("Retry", retry, "primary")] : []),
      ...(job.state === "delayed" && hasLevel(context, PRIORITIES_LEVEL)
        ? [button("Run now", () => actions.runNow(context, jobs), "primary")] : []),
      button("Move", () => actions.moveJobs(context, jobs, leave)),
      button("Remove", () => actions.removeJobs(context, jobs, leave), "danger"),
    ] : []));
    if (!job || !valueCard) {
      const there = address("queues", { key: queue.dead, job: id });
      return [empty("This job is not in this queue. It may be done, moved or removed. ",
        ...(queue.dead ? [link(there, "Look in the dead letters.")] : []))];
    }
    const due = TABS[job.state ?? "ready"].due;
    return [
      ...(name ? [html("h2", { class: "name" }, code(name))] : []),
      tiles({
        State: job.from && job.state === "ready" ? "dead letter" : job.state ?? format.NONE,
        ...(due && { [due]: format.span(job.due) }),
        ...(job.held !== undefined && { "Held for": format.span(job.held) }),
        ...(job.consumer && { Consumer: code(job.consumer) }),
        ...(job.unique && { "Unique name": code(job.unique) }),
        ...(job.order_key &&
          { "Order key": orderKeyLink(context, { key, order_key: job.order_key }) }),
        ...(job.batch && { Batch: batchLink(job.batch) }),
        ...(job.priority && { Priority: format.count(job.priority) }),
        Attempts: format.count(job.attempts),
        Age: format.span(job.age),
        Size: format.several(job.bytes, "byte"),
        ...(job.from && { "Dead letter from": queueLink(job.from) }),
      }),
      ...(job.error ? [card("Error", wholeError(job.error))] : []),
      valueCard,
      ...headerCards,
    ];
  }

  return [heading.element, ...new Live(context, { load, draw }).elements];
}
