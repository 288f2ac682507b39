// Waiting in line for a lock or a job, for any length of time.

import { Conflict, QueueEmpty } from "./errors.js";
import { backoff, now, Scope, sleep } from "./time.js";
import { post, type Reply, type Transport } from "./transport.js";

/** The longest wait of one request. The server allows 60 s, but a frozen node costs all of it. */
export const HOLD = 10;

/** A node that has not answered this long after the end of a wait counts as frozen. */
const LATE = 1;

/** Waits that end this close to each other count as the same. */
const SLACK = 0.05;

const isTurnedAway = (error: unknown) => error instanceof Conflict || error instanceof QueueEmpty;

/**
 * Sends a request that waits for up to `wait` seconds, and throws the server's refusal if its turn
 * has not come by then. What a cancelled request may have got returns when its time is over.
 */
export async function waitInLine<Body>(
  transport: Transport,
  path: string,
  fields: object,
  wait: number,
  signal: AbortSignal | undefined,
): Promise<Reply<Body>> {
  if (!(wait >= 0)) throw new RangeError("wait must be a number of seconds, 0 or more");
  const end = now() + wait;
  const scope = new Scope(transport.closed, signal);
  try {
    for (let rounds = 1; ; rounds++) {
      const left = rounds === 1 ? wait : Math.max(end - now(), 0);
      const hold = Math.round(Math.min(left, HOLD) * 1000) / 1000;
      const request = post(path, { ...fields, wait: hold || undefined });
      const patience = Math.max(hold + LATE, transport.patience);
      const timeout = Math.max(left, transport.timeout);
      try {
        return await transport.retry({ effect: "keyed", signal, timeout }, (node) =>
          keepPlace(hold, end, scope.signal, (signal) =>
            transport.ask<Body>(node, request, { signal, patience }),
          ),
        );
      } catch (error) {
        scope.signal.throwIfAborted();
        // A node that stops, or whose line is full, ends a wait early.
        if (!isTurnedAway(error) || now() + SLACK >= end) throw error;
      }
      await sleep(Math.min(backoff(rounds), end - now()), scope.signal);
    }
  } finally {
    scope.detach();
  }
}

/**
 * Repeats a request before its wait of `hold` seconds is over. The repetition takes over the place
 * in line, and the last one is timed to wait until `end`.
 */
async function keepPlace<Result extends object>(
  hold: number,
  end: number,
  signal: AbortSignal,
  ask: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  if (now() + hold + SLACK >= end) return ask(signal);
  const scope = new Scope(signal);
  try {
    let replaced: Promise<Result>[] = [];
    for (;;) {
      const request = ask(scope.signal);
      const uncovered = end - now() - hold;
      if (uncovered <= SLACK) return await Promise.race([request, ...replaced]);
      const isDue = sleep(Math.min(hold / 2, uncovered), scope.signal);
      const result = await Promise.race([request, ...replaced, isDue]);
      if (typeof result !== "boolean") return result;
      scope.signal.throwIfAborted();
      // A request that is replaced is turned away. Any other failure is one of the node.
      const outcome = request.catch((error: unknown) => {
        if (isTurnedAway(error)) return new Promise<never>(() => undefined);
        throw error;
      });
      // Older ones have timed out by now.
      replaced = [outcome, ...replaced.slice(0, 1)];
    }
  } finally {
    scope.abort();
  }
}
