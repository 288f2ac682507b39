// Waiting in line for a lock or a job, for any length of time.

import type { Context } from "./context.js";
import { Conflict, QueueEmpty } from "./errors.js";
import { Moved } from "./net/failures.js";
import type { HttpRequest } from "./net/stack.js";
import { backoff, now, onAbort, Scope, sleep } from "./time.js";
import { post, type CallOptions, type Reply } from "./net/transport.js";
import type { Policy, Transport } from "./net/transport.js";

/** The longest wait of one request. The server allows 60 s, but a frozen node costs all of it. */
export const HOLD = 10;

/**
 * A wait that ends at a whole second of the wall clock. Each wait begins and ends with a log entry,
 * so those of all idle consumers then share their syncs.
 */
export const idleWait = (): number => HOLD - (Date.now() % 1000) / 1000;

/** A node that has not answered this long after the end of a wait counts as frozen. */
const LATE = 1;

/** Waits that end this close to each other count as the same. */
const SLACK = 0.05;

/** Each wait has a connection. Beyond this many, a wait begins with a request that needs none. */
const MANY_WAITS = 100;

let waits = 0;

export interface Wait extends CallOptions {
  /** The seconds after which the server's refusal is thrown. */
  wait: number;
  /** Ends a request that outlives its cancellation. Default: only `close` does. */
  cut?: AbortSignal | undefined;
}

const isTurnedAway = (error: unknown) => error instanceof Conflict || error instanceof QueueEmpty;

/**
 * Sends a request that waits for its turn. After a cancellation the request runs to its end, since
 * only its response shows whether it was granted; `giveBack` gets that response.
 */
export async function waitInLine<Body>(
  context: Context,
  path: string,
  fields: { key: string } & Record<string, unknown>,
  { wait, signal, cut }: Wait,
  giveBack: (reply: Reply<Body>) => Promise<unknown>,
): Promise<Reply<Body>> {
  if (!(wait >= 0)) throw new RangeError("wait must be a number of seconds, 0 or more");
  for (const stop of [signal, context.releasing]) stop?.throwIfAborted();
  const [waiting, sending] = [
    new Scope(signal, context.releasing),
    new Scope(cut, context.leaving),
  ];
  const turn = lineUp<Body>(context.transport, path, fields, wait, waiting.signal, sending.signal);
  return new Promise((resolve, reject) => {
    onAbort(waiting.signal, () => {
      context.abandon(`giving back '${fields.key}'`, turn, giveBack);
      reject(waiting.signal.reason as Error);
    });
    const end = () => [waiting, sending].forEach((scope) => scope.detach());
    void turn.then(end, end);
    void turn.then(resolve, reject);
  });
}

async function lineUp<Body>(
  transport: Transport,
  path: string,
  fields: Record<string, unknown>,
  wait: number,
  signal: AbortSignal,
  cut: AbortSignal,
): Promise<Reply<Body>> {
  const end = now() + wait;
  for (let rounds = 1; ; rounds++) {
    const left = rounds === 1 ? wait : Math.max(end - now(), 0);
    const isProbe = rounds === 1 && waits >= MANY_WAITS;
    const hold = isProbe ? 0 : Math.round(Math.min(left, HOLD) * 1000) / 1000;
    const request = post(path, { ...fields, wait: hold || undefined });
    const timeout = Math.max(left, transport.timeout);
    const policy = { effect: "keyed", signal, cut, timeout } as const;
    if (hold) waits++;
    try {
      if (!hold) return await transport.send<Body>(request, policy);
      return await sendWait<Body>(transport, request, policy, hold, end);
    } catch (error) {
      // A node that stops, or whose line is full, ends a wait early.
      if (!isTurnedAway(error) || now() + SLACK >= end) throw error;
    } finally {
      if (hold) waits--;
    }
    await sleep(Math.min(backoff(rounds), end - now()), signal);
  }
}

/**
 * A request that moves to another node stays open, because closing it would give up its place. Its
 * copy has the same key, and so takes over that place, or gets what was granted meanwhile.
 */
async function sendWait<Body>(
  transport: Transport,
  request: HttpRequest,
  policy: Policy & { signal: AbortSignal },
  hold: number,
  end: number,
): Promise<Reply<Body>> {
  const patience = Math.max(hold + LATE, transport.patience);
  const scope = new Scope(policy.cut);
  let attempts = 0;
  try {
    return await transport.retry({ ...policy, semaphore: "none" }, (node, mayMove) => {
      const ask = (signal: AbortSignal) =>
        new Promise<Reply<Body>>((resolve, reject) => {
          transport
            .ask<Body>(node, request, { signal, patience }, mayMove, reject)
            .then(resolve, reject);
        });
      const stay = () => keepPlace(hold, end, policy.signal, scope.signal, ask);
      if (++attempts === 1) return stay();
      return stay().catch((error: unknown) => {
        // A slow node has passed an earlier attempt on only now.
        if (isTurnedAway(error) && error.reason === "replaced" && !policy.signal.aborted)
          return stay();
        throw error;
      });
    });
  } finally {
    scope.abort(null); // The default reason is costly.
  }
}

/**
 * Repeats a request before its wait of `hold` seconds is over. The repetition takes over the place
 * in line, and the last one is timed to wait until `end`. None follows after `signal`.
 */
async function keepPlace<Result extends object>(
  hold: number,
  end: number,
  signal: AbortSignal,
  cut: AbortSignal,
  ask: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  if (now() + hold + SLACK >= end) return ask(cut);
  const scope = new Scope(cut);
  let isMoved = false;
  try {
    let replaced: Promise<Result>[] = [];
    for (;;) {
      const request = ask(scope.signal);
      const uncovered = end - now() - hold;
      if (uncovered <= SLACK) return await Promise.race([request, ...replaced]);
      const isDue = sleep(Math.min(hold / 2, uncovered), scope.signal);
      const result = await Promise.race([request, ...replaced, isDue]);
      if (typeof result !== "boolean") return result;
      if (signal.aborted || cut.aborted) return await Promise.race([request, ...replaced]);
      // A request that is replaced is turned away. Any other failure is one of the node.
      const outcome = request.catch((error: unknown) => {
        if (isTurnedAway(error)) return new Promise<never>(() => undefined);
        throw error;
      });
      // Older ones have timed out by now.
      replaced = [outcome, ...replaced.slice(0, 1)];
    }
  } catch (error) {
    isMoved = error instanceof Moved;
    throw error;
  } finally {
    if (!isMoved) scope.abort();
  }
}
