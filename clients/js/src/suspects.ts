// A job that kills its process returns together with all jobs that ran beside it. A worker keeps
// them apart on their last attempt, so that only the poison job becomes a dead letter.

import type { Job } from "./job.js";
import { now } from "./time.js";

/** Earlier attempts always run in parallel, so that recovery from a single crash is fast. */
const LATE_ATTEMPT = 3;

/** While a suspect runs, the worker waits this many seconds to look for new jobs. */
const SUSPECT_WAIT = 1;

const isLate = (job: Job) => job.attempt >= LATE_ATTEMPT;

/** Whether a job is on its last attempt, and the previous one has ended with its lease. */
export type IsSuspect = (job: Job) => Promise<boolean>;

export class Suspects {
  readonly #isSuspect: IsSuspect;
  readonly #giveBack: (jobs: Job[], delay?: number) => Promise<unknown>;
  /** The running jobs on a late attempt, and when each began. */
  readonly #late = new Map<Job, number>();
  #chosen: Job | undefined;
  #isPausing = false;
  #nextLook = 0;

  constructor(isSuspect: IsSuspect, giveBack: (jobs: Job[], delay?: number) => Promise<unknown>) {
    this.#isSuspect = isSuspect;
    this.#giveBack = giveBack;
  }

  /** The seconds for which the worker must not pop, unless a job ends. */
  get pause(): number {
    if (!this.#isPausing) return 0;
    return this.#ageOfChosen === undefined ? this.#danger : this.#nextLook - now();
  }

  /** Whether a suspect runs that may still turn out to be the poison job. */
  get isOnProbation(): boolean {
    return (this.#ageOfChosen ?? Infinity) < (this.#chosen?.lease.ttl ?? 0);
  }

  /**
   * During a probation, a pop needs a new job that is ready; otherwise a pause begins. A pop that
   * waits would get the other suspects, even once the process is blocked and dying.
   */
  mayPop(ready: { attempts: number }[]): boolean {
    this.#isPausing = ready.every(({ attempts }) => attempts + 1 >= LATE_ATTEMPT);
    this.#nextLook = now() + SUSPECT_WAIT;
    return !this.#isPausing;
  }

  /** Resolves to the jobs of a pop that may begin, once the others have been given back. */
  async separate(jobs: Job[]): Promise<Job[]> {
    this.#isPausing = false;
    const late = jobs.filter(isLate);
    const age = this.#ageOfChosen;
    if (age !== undefined && this.isOnProbation) {
      // The delay lets the jobs behind them pass.
      await this.#giveBack(late, Math.round((age / 2) * 1000) / 1000);
      return jobs.filter((job) => !isLate(job));
    }
    const findings = await Promise.all(late.map(this.#isSuspect));
    let returned = late.filter((_, at) => findings[at]);
    const [first] = returned;
    if (!first) return jobs;
    const holdsOne = this.#ageOfChosen !== undefined;
    // Any late job may be the poison job, one attempt behind the suspect.
    if (!holdsOne && this.#danger === 0) {
      this.#chosen = first;
      returned = late.filter((job) => job !== first);
    }
    this.#isPausing = !holdsOne;
    await this.#giveBack(returned, holdsOne ? first.lease.ttl : undefined);
    return jobs.filter((job) => !returned.includes(job));
  }

  begin(job: Job): void {
    if (isLate(job)) this.#late.set(job, now());
    if (job === this.#chosen) this.#nextLook = now() + SUSPECT_WAIT;
  }

  end(job: Job): void {
    this.#late.delete(job);
  }

  /** The seconds since the suspect began, if it still runs. */
  get #ageOfChosen(): number | undefined {
    const began = this.#chosen && this.#late.get(this.#chosen);
    return began === undefined ? undefined : now() - began;
  }

  /** The seconds for which a running job may still turn out to be the poison job. */
  get #danger(): number {
    return Math.max(...Array.from(this.#late, ([job, began]) => began + job.lease.ttl - now()), 0);
  }
}
