// Children: the parts of a batch that belongs to their parent. The cluster keeps their results.

import type { Attempt } from "./attempt.js";
import type { JobValue } from "./data.js";
import { ifMissing } from "../net/failures.js";
import { callStep, type Journal } from "./journal.js";
import { fromJson } from "../json.js";
import type { FinishedStep } from "./kept.js";
import { tagOf } from "../options.js";
import type { Queue } from "./queue.js";
import type { Seconds } from "../time.js";
import { checkName, Tx, type PartOptions } from "../transaction.js";

/** A job that `job.callMany` pushes. Its `fairKey` is by default that of its parent. */
export interface Child extends PartOptions {
  queue: Queue | string;
  data: JobValue;
}

export interface ChildrenOptions {
  /** The seconds after which open children count as failed, but may yet succeed. Default: none. */
  timeout?: Seconds | undefined;
}

/** How the children have ended, by their keys. It has a `text` if one has failed. */
export interface Summary {
  results: Record<string, unknown>;
  errors: Record<string, string>;
  text?: string;
}

/** The value of the step that starts a call. `end` is in Unix milliseconds. */
interface Start {
  batch: string;
  children: [key: string, queue: string][];
  end: number | null;
}

interface Part {
  job?: string;
  open?: boolean;
  result?: string;
  error?: string;
}

/** They share a transaction with the step, and with the calls for their batch. */
const MOST_CHILDREN = 990;

/** One run's view of a call. */
export class Call {
  /** The step that starts it. */
  readonly step: string;
  readonly #attempt: Attempt;
  readonly #journal: Journal;
  #start: Start | undefined;
  #parts: Part[] | undefined;

  constructor(attempt: Attempt, journal: Journal, name: string) {
    this.step = callStep(name);
    this.#attempt = attempt;
    this.#journal = journal;
    const start = journal.pass(this.step);
    if (start !== undefined) this.#start = JSON.parse(start) as Start;
  }

  get hasBegun(): boolean {
    return this.#start !== undefined;
  }

  /** The time of its timeout, in Unix milliseconds. */
  get end(): number {
    return this.#journal.isSkipped(this.step) ? 0 : (this.#start?.end ?? Infinity);
  }

  /** The value of the step that starts it, and the pushes that must commit with that. */
  begin(wanted: Record<string, Child>, end: number | null): FinishedStep {
    const { job, consumer } = this.#attempt;
    const entries = checkChildren(wanted);
    const start: Start = { batch: `${job.queue}/children/${job.id}`, children: [], end };
    const begin = { key: start.batch, then: job.queue, parent: job.id, follow_up: true };
    // Older code may have left a call open.
    const tx = new Tx(consumer.transport).batchDelete(start.batch).call("/queue/batch/new", begin);
    for (const [key, { queue, data, ...options }] of entries) {
      const name = checkName("the queue of a child", queue);
      if (name === job.queue && job.orderKey !== undefined && options.orderKey === job.orderKey) {
        throw new TypeError("a child with its parent's queue and order key would never run");
      }
      tx.batchPush(start.batch, queue, data, {
        ...options,
        fairKey: options.fairKey ?? job.fairKey,
      });
      start.children.push([key, name]);
    }
    this.#start = start;
    this.#parts = entries.map(() => ({ open: true }));
    return { value: JSON.stringify(start), tx: tx.batchSeal(start.batch) };
  }

  /** Whether all children have ended. Those that this run has pushed count as open. */
  async hasEnded(): Promise<boolean> {
    this.#parts ??= (await this.#readParts().catch(ifMissing)) ?? [];
    return !this.#parts.some(({ open }) => open);
  }

  /** Follows `hasEnded`. */
  sumUp(): Summary {
    const results: [string, unknown][] = [];
    const errors: [string, string][] = [];
    let first: string | undefined;
    for (const [place, [key, queue]] of (this.#start?.children ?? []).entries()) {
      const { job = key, result, error = "timeout" } = this.#parts?.[place] ?? { error: "lost" };
      if (result === undefined) {
        const line = error.replace(/\n[^]*/, "");
        const advice = line.startsWith("dead") ? " (retry that child before this job)" : "";
        errors.push([key, line]);
        first ??= `${job} of queue '${queue}': ${line}${advice}`;
      } else {
        results.push([key, fromJson(result)]);
      }
    }
    const summary = { results: Object.fromEntries(results), errors: Object.fromEntries(errors) };
    if (!first) return summary;
    const count = `${errors.length} of ${errors.length + results.length}`;
    return { ...summary, text: `${count} failed, first child ${first}` };
  }

  /** The calls that commit with its outcome. They remove its open children. */
  cleanup(): Tx | undefined {
    const batch = this.#ownBatch;
    return batch ? new Tx(this.#attempt.consumer.transport).batchDelete(batch) : undefined;
  }

  /** A copy of a job names the batch of the original. A later call takes the batch's name. */
  get #ownBatch(): string | undefined {
    const batch = this.#start?.batch;
    const isOwn =
      batch?.endsWith(`/${this.#attempt.job.id}`) && this.#journal.lastCall === this.step;
    return isOwn ? batch : undefined;
  }

  async #readParts(): Promise<Part[]> {
    const [{ transport }, key] = [this.#attempt.consumer, this.#ownBatch];
    return key ? Array.fromAsync(transport.list<Part>("/queue/batch/results", { key })) : [];
  }
}

/** An array is refused, because a later run may build it in another order. */
function checkChildren(wanted: Record<string, Child>): [string, Child][] {
  const entries = tagOf(wanted) === "Object" ? Object.entries(wanted) : undefined;
  if (!entries?.every(([, child]) => tagOf(child) === "Object")) {
    throw new TypeError("callMany takes an object with { queue, data } for each of your keys");
  }
  if (entries.length > MOST_CHILDREN) {
    throw new RangeError(`a call has up to ${MOST_CHILDREN} children, not ${entries.length}`);
  }
  return entries;
}
