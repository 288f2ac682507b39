// Pops jobs for the places of a worker: those that are idle, and those that acks are about to free.

import type { Wait } from "../line.js";
import type { Pipeline } from "../net/pipeline.js";
import { now, Scope } from "../time.js";
import type { Attempt, Consumer } from "./attempt.js";

type Worker = Pick<Consumer, "stopping" | "report" | "isWorker" | "name" | "ack">;

/** The pops of a queue. */
export interface Pops {
  name: string;
  /** Resolves to undefined if the worker shall end after its running jobs. */
  take: (count: number, wait: Omit<Wait, "wait">, worker: Worker) => Promise<Attempt[] | undefined>;
  /** The lease of new jobs, unless only `take` can find it out. */
  knownLease: () => number | undefined;
  /** Pops without a wait, in the request that the next writes share. */
  takeNow: (count: number, lease: number, worker: Worker) => Promise<Attempt[]>;
}

interface Places {
  concurrency: number;
  idle: () => number;
  begin: (attempt: Attempt) => void;
  giveBack: (attempts: Attempt[]) => Promise<unknown>;
}

/** The server's limit for `count`. */
const LARGEST_POP = 1000;

/** The seconds for which jobs that were popped during acks wait for them. */
const LONGEST_ACK_WAIT = 1;

/** Other writes can hold a response up for about 6 s. A lease that shares it must outlast that. */
const SHORTEST_SHARED_LEASE = 15;

export class Intake {
  /** Acks whose places the next `pop` fills. Each counts once, so a slow one holds up one job. */
  readonly #acking = new Set<Attempt>();
  /** Acks that will take a pop along. */
  readonly #boarding = new Set<Attempt>();
  /** Acks that have taken a pop along, until either ends. */
  readonly #riding = new Set<Attempt>();
  readonly #rides = new Set<Promise<void>>();
  /** The places that those pops fill. */
  #promised = 0;
  #isBoardingOpen = false;
  /** Whether the last pop has got all that it asked for. */
  #hasBacklog = false;
  /** Whether an ack has failed since the last pop began. */
  #hasAckFailed = false;
  #changed: PromiseWithResolvers<void> | undefined;
  readonly #ending: Scope;

  constructor(
    private readonly pops: Pops,
    private readonly places: Places,
    private readonly worker: Worker,
    private readonly writes: Pipeline,
  ) {
    this.#ending = new Scope(worker.stopping);
  }

  /** The places for which no pop is under way. */
  get demand(): number {
    const freed = this.#acking.size + this.#riding.size;
    return Math.min(this.places.idle() + freed - this.#promised, LARGEST_POP);
  }

  /** Resolves at the next `wake`. */
  change(): Promise<void> {
    return (this.#changed ??= Promise.withResolvers()).promise;
  }

  /** Call this when a place is free, and at a stop. */
  readonly wake = (): void => {
    this.#changed?.resolve();
    this.#changed = undefined;
  };

  /** Waits for up to `demand` jobs, and begins them. Resolves to whether more may follow. */
  async pop(cut: AbortSignal): Promise<boolean> {
    const count = this.demand;
    this.#acking.clear();
    this.#hasAckFailed = false;
    const attempts = await this.pops.take(
      count,
      { signal: this.worker.stopping, cut },
      this.worker,
    );
    if (attempts) await this.#start(attempts, count);
    return attempts !== undefined;
  }

  /**
   * Pops the job's successor during its ack. The pop may overtake the ack. So it waits if `tx`
   * changes which job is next, or if it could get this job again.
   */
  async popDuring(ack: Promise<void>, attempt: Attempt): Promise<void> {
    if (attempt.tx.changesQueue(this.pops.name) || attempt.lease.isStale) return ack;
    if (this.#sharedLease === undefined) {
      this.#acking.add(attempt);
      this.wake();
    } else {
      this.#boarding.add(attempt);
      if (!this.#isBoardingOpen) this.#openBoarding();
    }
    try {
      await ack;
    } finally {
      this.#acking.delete(attempt);
      this.#boarding.delete(attempt);
      this.#riding.delete(attempt);
      this.#hasAckFailed ||= !attempt.isSettled;
    }
  }

  /** Waits for the pops that have left with acks. Only a response shows what they have taken. */
  async end(): Promise<void> {
    this.#ending.abort();
    await Promise.all(this.#rides);
  }

  /** Undefined if a pop needs a request of its own. */
  get #sharedLease(): number | undefined {
    const lease = this.#hasBacklog ? this.pops.knownLease() : undefined;
    return lease !== undefined && lease >= SHORTEST_SHARED_LEASE ? lease : undefined;
  }

  #openBoarding(): void {
    this.#isBoardingOpen = true;
    const ride = this.#ride().finally(() => this.#rides.delete(ride));
    this.#rides.add(ride);
  }

  /** A handler's write may send the request. The `await` keeps its context from the new jobs. */
  async #ride(): Promise<void> {
    let acks: Attempt[] = [];
    const attempts = await this.writes.beforeNextRequest(() => {
      const lease = this.#sharedLease;
      if (lease !== undefined) acks = [...this.#boarding].slice(0, LARGEST_POP);
      this.#boarding.clear();
      this.#isBoardingOpen = false;
      if (lease === undefined || acks.length === 0) return undefined;
      for (const attempt of acks) this.#riding.add(attempt);
      this.#promised += acks.length;
      this.#hasAckFailed = false;
      // After any error, `pop` takes over, and its caller reports what lasts.
      return this.pops.takeNow(acks.length, lease, this.worker).catch(() => []);
    }, this.#ending.signal);
    if (!attempts) return;
    await this.#start(attempts, acks.length);
    for (const attempt of acks) this.#riding.delete(attempt);
    this.#promised -= acks.length;
    this.wake();
  }

  /** Begins the jobs of a pop in their order, and gives back those that cannot begin in time. */
  async #start(attempts: Attempt[], asked: number): Promise<void> {
    const { concurrency, idle, begin, giveBack } = this.places;
    this.#hasBacklog = attempts.length === asked;
    // Nothing renews the lease of a job that waits.
    const end = now() + Math.min(LONGEST_ACK_WAIT, (attempts[0]?.lease.ttl ?? 0) / 3);
    // With a concurrency of 1, a retry without a delay must stay first.
    while (concurrency > 1 || !this.#hasAckFailed) {
      attempts.splice(0, idle()).forEach(begin);
      if (attempts.length === 0) return;
      const left = end - now();
      if (left <= 0 || this.worker.stopping.aborted) break;
      const timer = setTimeout(this.wake, left * 1000);
      await this.change();
      clearTimeout(timer);
    }
    await giveBack(attempts);
  }
}
