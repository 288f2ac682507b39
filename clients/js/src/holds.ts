// `tx.holds(job)`: a transaction that commits only while an attempt has its job.

import { LeaseLost, QueueNotFound, Unavailable } from "./errors.js";
import type { Job } from "./job.js";
import { now, onAbort } from "./time.js";

const isGone = (error: unknown) => error instanceof LeaseLost || error instanceof QueueNotFound;

/** The fields of `/queue/extend` for a commit that begins now. */
export function holdFields(job: Job): object {
  job.checkWanted();
  // The cluster would lease a returned job again.
  if (job.isSettled) throw new LeaseLost(`the job of '${job.queue}' was acknowledged or returned`);
  return { key: job.queue, id: job.attemptId, lease: job.lease.length };
}

/**
 * Waits for the commits so far that hold these jobs; undefined if there are none. It rejects after
 * `timeout` without any success, so that an outage ends a line.
 */
export function turnAfterHolds(
  jobs: Job[],
  timeout: number,
  signal: AbortSignal | undefined,
): Promise<void> | undefined {
  const [began, ahead] = [now(), jobs.flatMap((job) => job.lease.extensions ?? [])];
  if (ahead.length === 0) return undefined;
  return new Promise((resolve, reject) => {
    const unlink = signal && onAbort(signal, () => reject(signal.reason as Error));
    void Promise.all(ahead).then(() => {
      unlink?.();
      if (now() < Math.max(began, ...jobs.map((job) => job.lease.heldAt)) + timeout) resolve();
      else reject(new Unavailable("earlier commits that hold the job have timed out"));
    });
  });
}

/** Follows a commit that holds the job by its call at `place`. */
export function watchHold(job: Job, place: number, commit: Promise<unknown>): void {
  job.lease.noteExtension(
    commit.then(
      () => (job.lease.heldAt = now()),
      (error: unknown) => {
        if (isGone(error) && error.call === place) job.showLoss(error);
      },
    ),
  );
}

/**
 * A callback cannot await its commit, and the end of its job must not end the process. `holds` tells
 * whether the call at a place holds a job.
 */
export function excuseLoss<Result>(
  commit: Promise<Result>,
  holds: (place: number) => boolean,
): Promise<Result> {
  const excused: Promise<Result> = commit.catch((error: unknown) => {
    if (isGone(error) && (error.call === undefined || holds(error.call))) {
      excused.catch(() => undefined);
    }
    throw error;
  });
  return excused;
}
