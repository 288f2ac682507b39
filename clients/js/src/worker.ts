import type { Context } from "./context.js";
import { LeaseLost, QueueNotFound } from "./errors.js";
import { isOutage, isTransient } from "./failures.js";
import type { Job } from "./job.js";
import { HOLD } from "./line.js";
import { backoff, onAbort, sleep } from "./time.js";

export type Handler = (job: Job) => unknown;

export interface WorkOptions {
  /** How many jobs run at a time. Default: 1. */
  concurrency?: number | undefined;
  /** Stops the worker. Running jobs finish, and jobs that it has not begun return at once. */
  signal?: AbortSignal | undefined;
  /** The seconds until a failed job is tried again. Default: about 1, 2, 4 and so on, up to 300. */
  retryDelay?: ((job: Job) => number) | undefined;
  /** Receives the errors of jobs, and outages without a job. Default: that of the client. */
  onError?: ((error: unknown, job?: Job) => void) | undefined;
}

type Take = (count: number, wait: number, signal: AbortSignal) => Promise<Job[]>;

/** The server's limit for `count`. */
const LARGEST_POP = 1000;

/** A worker that stops waits this long for its pop, whose response may be on its way with jobs. */
const LAST_POP_SECONDS = 1;

export function work(context: Context, take: Take, handler: Handler, options: WorkOptions) {
  const { concurrency = 1, onError } = options;
  const retryDelay = options.retryDelay ?? ((job: Job) => backoff(job.attempt, 1, 300));

  function report(error: unknown, job?: Job): void {
    context.report(error, onError && ((error) => onError(error, job)));
  }

  /** Outlasts an outage while the lease does. That is safe, because only one ack can succeed. */
  async function complete(job: Job, stop: AbortSignal): Promise<void> {
    for (let failures = 1; !job.isSettled; failures++) {
      try {
        await job.ack();
      } catch (error) {
        if (!isTransient(error)) throw error;
        report(error, job);
        if (job.lost.aborted || !(await sleep(backoff(failures, 1), stop))) return;
      }
    }
  }

  async function perform(job: Job, stop: AbortSignal): Promise<void> {
    try {
      if (!stop.aborted && job.lease.isStale) await job.lease.refresh(undefined);
      if (stop.aborted) {
        await job.giveBack();
        return;
      }
      job.lease.watch({ renew: true });
      try {
        await handler(job);
        await complete(job, stop);
      } catch (error) {
        report(error, job);
        if (!job.isSettled) await job.nack({ delay: retryDelay(job), error }).catch(unlessGone);
      }
    } catch (error) {
      report(error, job);
    } finally {
      job.settle();
    }
  }

  return context.run(options.signal, async (stop) => {
    if (!Number.isInteger(concurrency) || concurrency < 1) {
      throw new RangeError("concurrency must be an integer, 1 or more");
    }
    const running = new Set<Promise<void>>();
    const popping = new AbortController();
    const unlink = onAbort(stop, () => {
      void sleep(LAST_POP_SECONDS, popping.signal).then(() => popping.abort());
    });
    let wake: (() => void) | undefined;
    try {
      for (let failures = 0; !stop.aborted;) {
        const free = Math.min(concurrency - running.size, LARGEST_POP);
        if (free === 0) {
          await new Promise<void>((resolve) => (wake = resolve));
          continue;
        }
        try {
          for (const job of await take(free, HOLD, popping.signal)) {
            const done = perform(job, stop).then(() => {
              running.delete(done);
              wake?.();
            });
            running.add(done);
          }
          failures = 0;
        } catch (error) {
          if (popping.signal.aborted) break;
          if (!isOutage(error)) throw error;
          report(error);
          await sleep(error.retryAfter ?? backoff(++failures), stop);
        }
      }
    } finally {
      unlink();
      popping.abort();
      await Promise.all(running);
    }
  });
}

/** A job that is no longer ours needs no nack. */
function unlessGone(error: unknown): void {
  if (!(error instanceof LeaseLost || error instanceof QueueNotFound)) throw error;
}
