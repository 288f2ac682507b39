// Keeps the runs that have outlived their lease, for the job's next attempt in the same worker.
//
// A handler that blocks the event loop loses its lease, often to its own worker's waiting pop.
// Another run would end in the same way. So the next attempt commits the work of the earlier run,
// or else gets a lease that outlasts the stall.

import { HOLD } from "../line.js";
import { now, sleep } from "../time.js";
import type { Tx } from "../transaction.js";
import type { Attempt } from "./attempt.js";

export interface FinishedStep {
  /** The result, as JSON. */
  value: string;
  tx: Tx;
}

/** Resolves when a run has ended: to the calls of its handler, if their ack came too late. */
export type Unacked = Promise<Tx | undefined>;

/** An attempt that the worker has begun. */
export interface KeptRun {
  attempt: Attempt;
  unacked: Unacked;
}

const unrecorded = new WeakMap<Attempt, Map<string, FinishedStep>>();

/** The attempt's finished steps whose commit is in flight, or has found the lease lost. */
export function unrecordedSteps(attempt: Attempt): Map<string, FinishedStep> {
  const steps = unrecorded.get(attempt) ?? new Map<string, FinishedStep>();
  unrecorded.set(attempt, steps);
  return steps;
}

/** Hands a job the unrecorded steps of its preceding run, and resolves to that run's calls. */
export async function inherit(attempt: Attempt, { attempt: earlier, unacked }: KeptRun): Unacked {
  const calls = earlier.heedsLoss || earlier.returning ? undefined : await unacked;
  const steps = unrecorded.get(earlier);
  if (steps) unrecorded.set(attempt, new Map(steps));
  return calls;
}

/** The id that the job's preceding pop has got. An attempt's id ends with the count of pops. */
const precedingId = (attempt: Attempt) => attempt.id.replace(/\d*$/, (count) => String(+count - 1));

/** The part of an id that all attempts of a job share. */
const itemId = ({ id }: Attempt) => id.slice(0, id.lastIndexOf("-"));

/** The leases for which a worker remembers a stall. Other workers may have the job meanwhile. */
const STALL_LEASES = 10;

/**
 * The latest run of each job in one worker. A run can be large, and its work gets outdated, so it is
 * kept briefly. A stall is two numbers, and has occupied a handler for most of a lease. So a worker
 * remembers about ten stalls for each handler, whatever the lease.
 */
export class KeptRuns {
  // The keys come from `itemId`. A job that was moved or retried has a new one, and inherits nothing.
  readonly #runs = new Map<string, KeptRun>();
  readonly #stalls = new Map<string, { neededTtl: number; until: number }>();

  /** `popsEnded` aborts when the worker can get no further job. */
  constructor(readonly popsEnded: AbortSignal) {}

  /** Begins an attempt with `perform`, which gets the run that the job may inherit from. */
  begin(attempt: Attempt, perform: (earlier: KeptRun | undefined) => Unacked): Unacked {
    const key = itemId(attempt);
    const last = this.#runs.get(key);
    // If another worker has had the job in between, it may have written a part of its work.
    const earlier = last && last.attempt.id === precedingId(attempt) ? last : undefined;
    // A handler that runs again needs a longer lease. Otherwise the workers would pass the job
    // around, or each of its steps would cost an attempt.
    const ttl = last
      ? ttlAfter(last.attempt, !earlier || unrecorded.has(last.attempt))
      : this.#takeStall(key);
    if (ttl > attempt.lease.ttl) attempt.lengthenLease(ttl);
    const unacked = perform(earlier);
    this.#runs.set(key, { attempt, unacked });
    void unacked.then((calls) => void this.#forget(key, attempt, calls));
    return unacked;
  }

  /** A run that has something to pass on stays for one more pop, which may bring its job back. */
  async #forget(key: string, attempt: Attempt, calls: Tx | undefined): Promise<void> {
    let neededTtl = 0;
    const steps = unrecorded.get(attempt);
    // A step that stalls and fails leaves no work, but its error uses a try only within a lease.
    if (calls || attempt.leastLease || steps?.size || (steps && attempt.lease.neededTtl)) {
      neededTtl = ttlAfter(attempt, true); // Later, the job's absence would count as part of the stall.
      await sleep(HOLD, this.popsEnded);
    }
    if (this.#runs.get(key)?.attempt !== attempt) return;
    this.#runs.delete(key);
    if (!neededTtl) return;
    for (const [other, { until }] of this.#stalls) if (now() >= until) this.#stalls.delete(other);
    this.#stalls.set(key, { neededTtl, until: now() - HOLD + STALL_LEASES * attempt.lease.ttl });
  }

  #takeStall(key: string): number {
    const stall = this.#stalls.get(key);
    if (!stall) return 0;
    this.#stalls.delete(key);
    return now() < stall.until ? stall.neededTtl : 0;
  }
}

/** The seconds of the lease that the attempt after this one needs; 0 if this one has not stalled. */
function ttlAfter({ lease: { neededTtl }, leastLease }: Attempt, runsAgain: boolean): number {
  return neededTtl && Math.max(leastLease, runsAgain ? neededTtl : 0);
}
