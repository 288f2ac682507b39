// Steps whose work is done, but whose commit has not yet succeeded. If the lease ends meanwhile,
// the worker's own waiting pop often gets the job, and that run need not repeat the work.

import { LeaseLost } from "./errors.js";
import type { Job } from "./job.js";
import { HOLD } from "./line.js";
import { unref } from "./time.js";
import type { Tx } from "./transaction.js";

export interface FinishedStep {
  /** The result, as JSON. */
  value: string;
  tx: Tx;
}

const keyOf = (job: Job, name: string | number) => `${job.id ?? job.attemptId} ${name}`;

export class KeptSteps {
  readonly #steps = new Map<string, { job: Job; step: FinishedStep }>();
  /** Attempts that this worker has got, but lost before they began. */
  readonly #missed = new Set<string>();

  /** Keeps a step during its commit, and for a while longer if that finds the lease lost. */
  async keep(job: Job, name: string, step: FinishedStep, commit: Promise<void>): Promise<void> {
    const [key, kept] = [keyOf(job, name), { job, step }];
    const forget = () => this.#steps.get(key) === kept && this.#steps.delete(key);
    this.#steps.set(key, kept);
    try {
      await commit;
      forget();
    } catch (error) {
      if (error instanceof LeaseLost && error.call === 0) unref(setTimeout(forget, HOLD * 1000));
      else forget();
      throw error;
    }
  }

  /** The step that the previous attempt has finished, unless another worker may have come between. */
  take(job: Job, name: string): FinishedStep | undefined {
    const key = keyOf(job, name);
    const kept = this.#steps.get(key);
    if (!kept) return undefined;
    this.#steps.delete(key);
    const isValid = this.#isNext(job.poppedAttempt, kept.job) && job.hasJournalOf(kept.job);
    return isValid && !kept.job.hasExpired ? kept.step : undefined;
  }

  /** A block of more than two leases also ends the attempt that the waiting pop has got. */
  noteMissed(job: Job): void {
    const key = keyOf(job, job.poppedAttempt);
    this.#missed.add(key);
    unref(setTimeout(() => this.#missed.delete(key), HOLD * 1000));
  }

  #isNext(attempt: number, earlier: Job): boolean {
    // A retrial repeats the attempt's number. After a new step, the numbers may begin again.
    const next = [earlier.poppedAttempt, earlier.poppedAttempt + 1, earlier.attempt + 1];
    if (next.includes(attempt)) return true;
    return this.#missed.has(keyOf(earlier, attempt - 1)) && this.#isNext(attempt - 1, earlier);
  }
}
