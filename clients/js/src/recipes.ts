// Conventions on plain keys. The libraries of all languages share them.

import { checkFunction, finished } from "./arguments.js";
import type { Context } from "./context.js";
import { Conflict, LockLost, NotANumber } from "./errors.js";
import { ifMissing, isOutage } from "./failures.js";
import { isolator } from "./isolation.js";
import type { Keys } from "./keys.js";
import { acquire } from "./lock.js";
import { backoff, checkDuration, now, Scope, sleep } from "./time.js";
import { Tx } from "./transaction.js";
import { post, type CallOptions, type Transport } from "./transport.js";
import { encode, entryOf, fitsKey, type Entry, type EntryBody, type Value } from "./value.js";

export interface RateLimit {
  allowed: boolean;
  /** How many more calls this window allows. */
  remaining: number;
  /** The seconds until the next window, or 0 if the call is allowed. */
  retryAfter: number;
}

export interface RateLimitOptions extends CallOptions {
  /** The calls that a window allows. */
  limit: number;
  /** The seconds that a window lasts, from its first call. */
  per: number;
}

export interface RegisterOptions extends CallOptions {
  /** The seconds for which the entry outlives the program. Default: 10. */
  ttl?: number | undefined;
}

/** A cache entry that is set again and again, until it is closed. */
export interface Registration extends AsyncDisposable {
  /** Deletes the entry. */
  close(): Promise<void>;
}

/** The wall clock may be set during a pause, and timers cannot wait for weeks. */
const LONGEST_PAUSE = 1;

export async function rateLimit(
  transport: Transport,
  key: string,
  options: RateLimitOptions,
): Promise<RateLimit> {
  const { limit, per } = options;
  if (!Number.isInteger(limit) || limit < 0) throw new RangeError("limit must be a whole number");
  checkDuration("per", per);
  type Body = { value: string; ttl: number };
  const body = await transport.write<Body>("/cache/bump", { key, value: 1, ttl: per }, options);
  const left = limit - Number(body.value);
  return { allowed: left >= 0, remaining: Math.max(left, 0), retryAfter: left < 0 ? body.ttl : 0 };
}

export async function register(
  context: Context,
  key: string,
  value: Value,
  { ttl = 10, signal }: RegisterOptions,
): Promise<Registration> {
  const { transport } = context;
  checkDuration("ttl", ttl);
  const fields = { key, ...encode({ value }), ttl };
  let sentAt = now();
  await transport.write("/cache/set", fields, { signal });

  const scope = new Scope(transport.closed);
  const period = Math.min(ttl / 3, 86_400);
  const patience = Math.min(ttl / 4, transport.patience);
  const timeout = Math.min(period, transport.timeout);
  const renewing = (async () => {
    while (await sleep(sentAt + period - now(), scope.signal)) {
      sentAt = now();
      await transport
        .send(post("/cache/set", fields), { effect: "keyed", patience, timeout, lane: "renewals" })
        .catch((error: unknown) => context.report(error, `registration '${key}'`));
    }
  })();

  let closing: Promise<void> | undefined;
  const close = () =>
    (closing ??= (async () => {
      scope.abort();
      try {
        await renewing; // A renewal that is under way must not bring the entry back.
        await transport.write("/cache/delete", { key });
      } finally {
        context.held.delete(close);
      }
    })());
  context.held.add(close);
  return { close, [Symbol.asyncDispose]: close };
}

/** The time that a value has recorded as the last one that was claimed. */
function timeOf(caller: string, { key, value }: Entry): number {
  if (typeof value === "string" && /^-?\d+$/.test(value)) return Number(value);
  throw new NotANumber(`${caller}: the value '${key}' is not an integer; choose another name`);
}

export function every(
  context: Context,
  values: Keys<CallOptions>,
  name: string,
  interval: number,
  task: () => unknown,
  signal: AbortSignal | undefined,
): Promise<void> {
  const report = (error: unknown) => context.report(error, `every '${name}'`);
  const isolate = isolator();
  const lockKey = fitsKey(`${name}/running`) ? `${name}/running` : name;

  /** Runs the task, unless the slot was claimed. Throws Conflict if another program interferes. */
  async function run(slot: number, signal: AbortSignal): Promise<void> {
    const entry = await values.get(name, { signal });
    if (entry && timeOf("every", entry) >= slot) return;
    const lock = await acquire(context, lockKey, { wait: 0, signal });
    try {
      const tx = new Tx(context.transport).holds(lock).check(name, entry);
      // Without the signal: a claim that is cut short may lose its slot for everybody.
      await tx.set(name, String(slot)).commit();
      await finished(Promise.resolve(task).then(isolate)).catch(report);
      if (lock.lost.aborted) report(lock.lost.reason);
    } finally {
      await lock.release().catch(report);
    }
  }

  return context.run(signal, async (stop) => {
    checkFunction("the task", task, Infinity);
    checkDuration("interval", interval);
    const length = Math.round(interval * 1000);
    const isStopped = () => stop.aborted;
    for (let failures = 0, done = NaN; !isStopped();) {
      const time = Date.now();
      const slot = time - (time % length); // its start, in milliseconds of Unix time
      if (slot === done) {
        await sleep(Math.min((slot + length - time) / 1000, LONGEST_PAUSE), stop);
        continue;
      }
      try {
        await run(slot, stop);
        [failures, done] = [0, slot];
      } catch (error) {
        if (isStopped()) break;
        if (isOutage(error)) report(error);
        else if (!(error instanceof Conflict || error instanceof LockLost)) throw error;
        await sleep(error.retryAfter ?? backoff(++failures), stop);
      }
    }
  });
}

/** Commits what `push` adds to a transaction once for each time, among all programs with `key`. */
export function schedule(
  context: Context,
  key: string,
  expression: string,
  push: (tx: Tx) => Tx,
  { tz, signal }: CallOptions & { tz?: string | undefined },
): Promise<void> {
  const { transport } = context;
  return context.run(signal, async (stop) => {
    push(new Tx(transport)); // A wrong value fails now, and not at the first time.
    // Programs that never schedule do not load the cron library.
    const times = new (await import("./cron.js")).Times(expression, tz);

    /** Resolves to the next time. Throws Conflict if another program was faster. */
    async function claim(): Promise<number> {
      const read = transport.read<EntryBody>("/get", { key }, { signal: stop });
      const body = await read.catch(ifMissing);
      const [entry, time] = [body && entryOf("values", key, body), Date.now()];
      const due = entry ? times.latest(timeOf("schedule", entry), time) : time;
      if (due !== undefined) {
        const tx = new Tx(transport).check(key, entry).set(key, String(due));
        await (entry ? push(tx) : tx).commit({ signal: stop });
      }
      return times.next(time);
    }

    const isStopped = () => stop.aborted;
    for (let failures = 0; !isStopped();) {
      try {
        const [begun, next] = [Date.now(), await claim()];
        failures = 0;
        // A clock that is set back may have an earlier time ahead.
        for (let time; (time = Date.now()) < next && time >= begun && !isStopped();) {
          await sleep(Math.min((next - time) / 1000, LONGEST_PAUSE), stop);
        }
      } catch (error) {
        if (isStopped()) break;
        if (isOutage(error)) context.report(error, `schedule '${key}'`);
        else if (!(error instanceof Conflict)) throw error;
        await sleep(error.retryAfter ?? backoff(++failures), stop);
      }
    }
  });
}
