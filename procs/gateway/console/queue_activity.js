// queue_activity.js - what queues are doing: rates from their counters, and the charts of one.

import { Chart } from "./chart.js";
import { badge, html, link } from "./dom.js";
import * as format from "./format.js";
import { address } from "./route.js";

/** @typedef {import("./queue_actions.js").Queue} Queue */
/** @typedef {"completed" | "failed"} Counter */

const WINDOW_MS = 10000;
const QUIET_SECONDS = 10; // A worker pops again sooner than this.
const SHORTEST_MS = 1000; // An action loads the data again at once, which would make a spike.

/** The counters of some queues in the last seconds. */
export class Rates {
  /** @type {{at: number, queues: Map<string, Queue>}[]} the oldest first */
  #readings = [];

  /** @param {Queue[]} queues as they are now */
  note(queues) {
    const now = { at: performance.now(), queues: new Map(queues.map((one) => [one.key, one])) };
    this.#readings = [...this.#readings.filter(({ at }) => at > now.at - WINDOW_MS), now];
  }

  /**
   * Returns null until two readings have the counter, and if the queue was created again.
   * @param {Queue} queue of the last reading @param {Counter} counter
   */
  perSecond(queue, counter) {
    const { key, [counter]: count } = queue;
    const first = this.#readings.find(({ queues }) => queues.has(key));
    const before = first?.queues.get(key)?.[counter];
    if (!first || before === undefined || count === undefined || count < before) return null;
    const ms = this.#readings[this.#readings.length - 1].at - first.at;
    return ms < SHORTEST_MS ? null : (count - before) * 1000 / ms;
  }
}

/** @param {Queue} queue */
export const lastCompleted = ({ last_completed }) =>
  (last_completed === undefined ? format.NONE : `${format.span(last_completed)} ago`);

/** @param {Partial<Queue>} queue */
export const rateLimit = ({ rate_limit, rate_per }) =>
  `${format.count(rate_limit)} per ${format.seconds(rate_per)}`;

/**
 * Returns what holds back the jobs of a queue, as a badge's label and as a note, or null.
 * @param {Queue} queue
 */
export function holdOf(queue) {
  const { paused, pause_for, resumes_in, rate_limit, length, waiting, leased, max_leased } = queue;
  const next = format.span(resumes_in ?? 0);
  if (paused) {
    const note = "This queue is paused. It takes new jobs, but consumers get none.";
    return { label: "paused", note };
  }
  if (pause_for) {
    const note = `This queue is paused for a time. The next job may start in ${next}.`;
    return { label: `paused, next in ${next}`, note };
  }
  if (length > 0 && max_leased && leased >= max_leased) {
    const note = "Ready jobs wait, because consumers hold as many as “Max. leased” allows.";
    return { label: "at max. leased", note };
  }
  // A reading between two turns has no `resumes_in`, and the note must not flicker.
  if (resumes_in || (rate_limit && length > 0 && waiting)) {
    const note = `Ready jobs wait for the rate limit of ${rateLimit(queue)}. ` +
      `The next may start in ${next}.`;
    return { label: `rate limit, next in ${next}`, note };
  }
  return null;
}

/**
 * The server counts only the workers that wait in a pop. Busy ones show by their jobs.
 * @param {Queue & {holdsDead?: boolean}} queue
 */
export function workers(queue) {
  const { waiting = 0, leased, last_completed = Infinity, length, oldest = 0, holdsDead } = queue;
  const place = address("queues", { key: queue.key, state: "workers" });
  if (waiting > 0) return link(place, `${format.count(waiting)} waiting`);
  if (leased > 0 || last_completed < QUIET_SECONDS) return link(place, "all busy");
  const isNeglected = length > 0 && oldest > QUIET_SECONDS && !holdsDead && !holdOf(queue);
  return isNeglected ? badge("none", "warn") : "none";
}

/**
 * The facts for a queue's tiles.
 * @param {Queue} queue @returns {Record<string, import("./dom.js").Child>}
 */
export function activityFacts(queue) {
  const { completed, failed, run_seconds = 0, timed_runs } = queue;
  return {
    "Completed": format.count(completed),
    "Last completed": lastCompleted(queue),
    "Failed attempts": format.count(failed),
    "Mean run time": format.seconds(timed_runs ? run_seconds / timed_runs : null),
    "Workers": workers(queue),
  };
}

/** The throughput and the backlog of one queue. */
export class QueueCharts {
  #rates = new Rates();
  #throughput = new Chart("Jobs per second", format.rate, ["completed", "failed"], 1);
  #backlog = new Chart("Backlog", format.count, ["ready", "leased"]);
  /** @type {Node[]} */
  #cards = [];

  /** @param {Queue} queue as it is now */
  note(queue) {
    this.#rates.note([queue]);
    const throughput = this.#throughput.draw(
      this.#rates.perSecond(queue, "completed"), this.#rates.perSecond(queue, "failed"));
    const backlog = this.#backlog.draw(queue.length, queue.leased);
    this.#cards = [throughput, backlog];
  }

  /** Adds no point, because a view also draws old data again. */
  draw() {
    return html("div", { class: "pair" }, ...this.#cards.map((card) => card.cloneNode(true)));
  }
}
