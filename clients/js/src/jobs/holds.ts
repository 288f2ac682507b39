// `tx.holds(job)`: a transaction that commits only while an attempt has its job.

import { LeaseLost, QueueNotFound, Unavailable } from "../errors.js";
import type { Attempt } from "./attempt.js";
import { warnOnce } from "../options.js";
import { now, unlessAborted } from "../time.js";

/** The seconds for which commits may wait for each other without a warning. */
const BACKLOG_PATIENCE = 5;

/** A backlog lasts while each ordered commit begins before the previous one has succeeded. */
const backlogs = new WeakMap<Attempt, { since: number; lastSuccess: number; longestGap: number }>();

const isGone = (error: unknown) => error instanceof LeaseLost || error instanceof QueueNotFound;

/** Throws unless a commit that holds the job may begin. */
export function checkHold(attempt: Attempt): void {
  attempt.checkNotDropped();
  // The cluster would lease a returned job again.
  if (attempt.isSettled)
    throw new LeaseLost(`the job of '${attempt.queue}' was acknowledged or returned`);
}

/**
 * Waits for the commits so far that hold these jobs; undefined if there are none. The wait rejects
 * after `timeout` without any success, so that an outage ends all waiting commits.
 */
export function waitForEarlierHolds(
  attempts: Attempt[],
  timeout: number,
  signal: AbortSignal | undefined,
): Promise<void> | undefined {
  const [began, ahead] = [now(), attempts.flatMap((attempt) => attempt.lease.commits ?? [])];
  if (ahead.length === 0) return undefined;
  return unlessAborted(Promise.all(ahead), [signal]).then(() => {
    if (now() < Math.max(began, ...attempts.map((attempt) => attempt.lease.heldAt)) + timeout)
      return;
    throw new Unavailable("earlier commits that hold the job have timed out");
  });
}

/** Warns of a lasting backlog, unless one gap, such as an outage, makes up half of it. */
function noteOrderedSuccess(attempt: Attempt, began: number): void {
  let backlog = backlogs.get(attempt);
  if (!backlog || began >= backlog.lastSuccess) {
    backlogs.set(attempt, (backlog = { since: began, lastSuccess: began, longestGap: 0 }));
  }
  const time = now();
  backlog.longestGap = Math.max(backlog.longestGap, time - backlog.lastSuccess);
  backlog.lastSuccess = time;
  if (time - backlog.since <= Math.max(BACKLOG_PATIENCE, 2 * backlog.longestGap)) return;
  warnOnce(
    `commits that hold a job have been waiting for each other for ${BACKLOG_PATIENCE} s`,
    `(queue '${attempt.queue}'); if their order does not matter, use holds(job, { ordered: false })`,
  );
}

/** Notes the outcome of a commit whose call at `place` holds the job. */
export function watchHold(
  attempt: Attempt,
  place: number,
  isOrdered: boolean,
  commit: Promise<unknown>,
): void {
  const began = now();
  attempt.lease.noteCommit(
    commit.then(
      () => {
        attempt.lease.heldAt = now();
        if (isOrdered) noteOrderedSuccess(attempt, began);
      },
      (error: unknown) => {
        if (isGone(error) && error.call === place) attempt.noteSeenLoss(error);
      },
    ),
  );
}

/**
 * A callback cannot await its commit, and the end of its job must not end the process. `holds` tells
 * whether the call at a place holds a job.
 */
export function markLossHandled<Result>(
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
