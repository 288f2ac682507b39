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

const keyOf = (job: Job, name: string) => `${job.id ?? job.attemptId} ${name}`;

/** A retrial repeats the attempt's number. After a new step, the numbers may begin again. */
const isNextAttempt = (job: Job, earlier: Job) =>
  [earlier.poppedAttempt, earlier.poppedAttempt + 1, earlier.attempt + 1].includes(
    job.poppedAttempt,
  );

export class KeptSteps {
  readonly #steps = new Map<string, { job: Job; step: FinishedStep }>();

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
    const isValid = isNextAttempt(job, kept.job) && job.hasJournalOf(kept.job);
    return isValid && !kept.job.hasExpired ? kept.step : undefined;
  }
}
