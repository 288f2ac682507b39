// Lets a store's calls for one key take effect in their order, as on one connection to Redis.
// Frameworks rely on that: express-session sends a redirect while it still saves. Calls that pile
// up share requests, so a busy key is not limited to one call for each round trip.

import { withoutStatus } from "./adapter.js";
import { PendingDeletions } from "./deletions.js";
import { isTransient } from "../net/failures.js";
import { Forbidden, OutcomeUnknown, Unavailable, type Client } from "../index.js";
import { now } from "../time.js";

type Task<Result> = () => Promise<Result>;

/** A `retry` repeats a deletion that has failed. */
type Kind = "get" | "write" | "touch" | "count" | "retry";

/** The calls that share requests. */
interface Step<Item = unknown> {
  kind: Kind;
  /** What each call has brought. */
  items: Item[];
  /** When its last call has used up the client's timeout. */
  deadline: number;
  /** Whether it had to wait for earlier steps. */
  waits: boolean;
  isStarted: boolean;
  done: Promise<unknown>;
  /** Ends it with the result of another request. */
  resolve: (result: unknown) => void;
  /** Resolves when later steps of its kind may begin. That is at its end, or after `yield`. */
  yielded: Promise<void>;
  yield: () => void;
}

interface Write<Value> {
  task: Task<unknown>;
  /** What the key has afterwards, unless this is a touch. A deletion has none. */
  value?: Value | undefined;
  isTouch?: boolean;
  failure?: { error: unknown };
  /** Whether a deletion has found a value. */
  existed?: boolean;
}

export interface CallOrderOptions {
  /** Deletes a key from the cache. */
  remove: (key: string) => Promise<unknown>;
  /** Whether the old value is deleted if a new one is refused. */
  dropsOutdated?: boolean;
}

/** After this many milliseconds, a request with increments may hang, and later ones pass it. */
const STALL_MS = 500;

const changesValue = (kind: Kind) => kind === "write" || kind === "count";

const conflict = (a: Kind, b: Kind) =>
  changesValue(a) || changesValue(b) || (a === "touch" && b === "touch");

const tooLate = (kind: Kind) =>
  new (kind === "get" ? Unavailable : OutcomeUnknown)("this call and earlier ones took too long");

/** The calls of one store. Their errors have no `status`. */
export class CallOrder<Value> {
  readonly #timeout: number;
  readonly #options: CallOrderOptions;
  /** The steps of each key that have not ended, the last one first, except those in `#reads`. */
  readonly #steps = new Map<string, Step[]>();
  /** The reads of each key that are in flight, in their order. A busy key has thousands. */
  readonly #reads = new Map<string, Set<Step>>();
  readonly #deletions: PendingDeletions;
  #clearing: Promise<unknown> | undefined;

  constructor(client: Client, options: CallOrderOptions) {
    this.#timeout = client.context.transport.timeout;
    this.#options = options;
    this.#deletions = new PendingDeletions(client, (key) =>
      this.#join(key, "retry", null, () => this.#removeIfPending(key)),
    );
  }

  /** The keys that count as missing, because their deletion has failed and is being repeated. */
  get deleted(): ReadonlySet<string> {
    return this.#deletions.keys;
  }

  /** A read after a write that has not been sent yet needs no request if that succeeds. */
  get(key: string, task: Task<Value | undefined>): Promise<Value | undefined> {
    const read = () => this.#join(key, "get", null, (step) => this.#read(key, step, task));
    const step = this.#unsent(key, "get");
    if (step?.kind !== "write") return read();
    const writes = step.items as Write<Value>[];
    let at = writes.length - 1;
    while (writes[at]?.isTouch) at--;
    const write = writes[at];
    // After a deletion, the key counts as missing even if that fails.
    const outcome = step.done.then(() =>
      write?.failure && write.value !== undefined ? read() : write?.value,
    );
    return this.#inTime("get", outcome);
  }

  /** A write after which the key has this value. */
  async set(key: string, value: Value, task: Task<unknown>): Promise<void> {
    await this.#write(key, "write", { value, task });
  }

  /** Resolves to whether the key had a value, as far as the task reports that. */
  async delete(key: string, task = () => this.#options.remove(key)): Promise<boolean> {
    const write: Write<Value> = { task };
    await this.#write(key, "write", write);
    return write.existed === true;
  }

  /** A write that changes no value. */
  touch(key: string, task: Task<unknown>): Promise<void> {
    const kind = this.#unsent(key, "write")?.kind === "write" ? "write" : "touch";
    return this.#write(key, kind, { task, isTouch: true });
  }

  /**
   * Adds to a number. The task does that for all calls that share it. If the number's deletion has
   * failed, `zero` replaces it first.
   */
  count<Hit extends { amount: number }, Result>(
    key: string,
    hit: Hit,
    zero: Task<unknown>,
    task: (hits: Hit[]) => Promise<Result>,
  ): Promise<Result> {
    return this.#join(key, "count", hit, async (step) => {
      const increments = step.items.filter(({ amount }) => amount > 0).length;
      if (increments > 0 && this.deleted.has(key)) {
        if (await this.#sendLast(step, [{ task: zero }])) this.#deletions.forget(key);
      }
      this.#checkTime(step);
      // Concurrent increments add up to the same in any order.
      const timer = increments === step.items.length ? setTimeout(step.yield, STALL_MS) : undefined;
      return task(step.items).finally(() => clearTimeout(timer));
    });
  }

  /** Resolves when the calls so far have ended. */
  async ended(): Promise<void> {
    await Promise.allSettled(this.#before(({ kind }) => kind !== "retry"));
  }

  /** Resolves when the calls so far that change a value have ended. */
  async written(): Promise<void> {
    await Promise.allSettled(this.#before(({ kind }) => changesValue(kind)));
  }

  /** A read of these keys, or a list. It may take long, so later calls do not wait for it. */
  scan<Result>(task: Task<Result>, keys?: string[]): Promise<Result> {
    const before = this.#before(({ kind }) => changesValue(kind), keys);
    const outcome = after(before, task);
    // Each page of a list has its own timeout.
    return keys && before.length > 0 ? this.#inTime("get", outcome) : outcome;
  }

  /** A write of all keys. */
  async clear(task: Task<unknown>): Promise<void> {
    const before = this.#before(() => true);
    const clearing = after(before, task).then(() => this.#deletions.forgetAll());
    this.#clearing = clearing;
    this.#steps.clear(); // Later calls must not join an earlier step.
    try {
      await clearing;
    } finally {
      if (this.#clearing === clearing) this.#clearing = undefined;
    }
  }

  /** Its result also ends the earlier reads, so that no write waits for one that hangs. */
  async #read(key: string, step: Step, task: Task<Value | undefined>): Promise<Value | undefined> {
    if (this.deleted.has(key)) return undefined;
    this.#checkTime(step);
    const reads = this.#reads.get(key) ?? new Set();
    this.#reads.set(key, reads.add(step));
    try {
      const value = await task();
      for (const earlier of reads.has(step) ? reads : []) {
        if (earlier === step) break;
        reads.delete(earlier);
        earlier.resolve(value);
      }
      return value;
    } finally {
      if (reads.delete(step) && reads.size === 0) this.#reads.delete(key);
    }
  }

  async #write(key: string, kind: Kind, write: Write<Value>): Promise<void> {
    await this.#join(key, kind, write, (step) => this.#writeAll(key, step));
    if (write.failure) throw withoutStatus(write.failure.error);
  }

  /** Gives each write its outcome, and sends only those that no later one replaces. */
  async #writeAll(key: string, step: Step<Write<Value>>): Promise<void> {
    const changes = step.items.filter(({ isTouch }) => !isTouch);
    // Only its own request shows whether the first deletion finds a value.
    const head = changes.slice(0, 1).filter(({ value }) => value === undefined);
    await this.#change(key, step, head);
    const applied = await this.#change(key, step, changes.slice(head.length));
    for (const [at, { value, failure }] of changes.entries()) {
      const next = changes[at + 1];
      if (next) next.existed = value !== undefined && !failure;
    }
    const later = applied ? step.items.slice(step.items.indexOf(applied)) : step.items;
    const touches = later.filter(({ isTouch }) => isTouch);
    if (!this.deleted.has(key)) await this.#sendLast(step, touches);
  }

  /** Returns the write that has taken effect. */
  async #change(key: string, step: Step, writes: Write<Value>[]) {
    const applied = await this.#sendLast(step, writes);
    if (applied && this.deleted.has(key)) applied.existed = false;
    if (applied) this.#deletions.forget(key);
    const failed = writes.filter(({ failure }) => failure);
    if (failed.some(({ value }) => value === undefined)) {
      this.#deletions.add(key);
    } else if (this.#options.dropsOutdated && failed.some((w) => !isTransient(w.failure?.error))) {
      if (this.deleted.has(key)) return applied; // Its deletion is being repeated already.
      await this.#options.remove(key).catch(() => this.#deletions.add(key));
    }
    return applied;
  }

  /** Sends the last write, and after a refusal the one before it. Returns the one that succeeds. */
  async #sendLast(step: Step, writes: Write<Value>[]): Promise<Write<Value> | undefined> {
    let outage: Write<Value>["failure"];
    for (const write of writes.slice().reverse()) {
      if (outage) {
        write.failure = outage;
        continue;
      }
      try {
        this.#checkTime(step);
        write.existed = (await write.task()) === true;
        return write;
      } catch (error) {
        write.failure = { error };
        if (isTransient(error)) outage = write.failure;
      }
    }
    return undefined;
  }

  async #removeIfPending(key: string): Promise<void> {
    try {
      if (this.deleted.has(key)) await this.#options.remove(key);
    } catch (error) {
      // Otherwise a token that may only read would miss this key for ever.
      if (!(error instanceof Forbidden)) throw error;
    }
    this.#deletions.forget(key);
  }

  /** The ends of the chosen steps, for these keys or for all. */
  #before(isChosen: (step: Step) => boolean, keys?: string[]): Promise<unknown>[] {
    const steps = keys
      ? keys.flatMap((key) => this.#steps.get(key) ?? [])
      : [...this.#steps.values(), ...this.#reads.values()].flatMap((steps) => [...steps]);
    const ends = steps.filter(isChosen).map(({ done }) => done);
    return this.#clearing ? [...ends, this.#clearing] : ends;
  }

  /** The last step that a call of this kind could join or must follow, unless it has begun. */
  #unsent(key: string, kind: Kind): Step | undefined {
    const last = this.#steps.get(key)?.find((s) => s.kind === kind || conflict(s.kind, kind));
    return last?.isStarted ? undefined : last;
  }

  /** Adds a call to a step. Only the task of the step's first call runs. */
  #join<Item, Result>(
    key: string,
    kind: Kind,
    item: Item,
    task: (step: Step<Item>) => Promise<Result>,
  ): Promise<Result> {
    const last = this.#unsent(key, kind);
    const step = last?.kind === kind ? last : this.#add(key, kind, task as (step: Step) => never);
    step.items.push(item);
    step.deadline = now() + this.#timeout;
    const done = step.done as Promise<Result>;
    return step.waits ? this.#inTime(kind, done) : done;
  }

  #checkTime({ kind, deadline }: Step): void {
    if (now() > deadline) throw tooLate(kind);
  }

  /** A wait for earlier calls counts towards the timeout, or those of an outage would add up. */
  #inTime<Result>(kind: Kind, outcome: Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(tooLate(kind)), this.#timeout * 1000);
      void outcome.then(resolve, reject).then(() => clearTimeout(timer));
    });
  }

  #add(key: string, kind: Kind, task: (step: Step) => Promise<unknown>): Step {
    const steps = this.#steps.get(key) ?? [];
    const reads = changesValue(kind) ? (this.#reads.get(key) ?? []) : [];
    const before = [...steps, ...reads]
      .filter((step) => conflict(step.kind, kind))
      .map((step): Promise<unknown> => (step.kind === kind ? step.yielded : step.done));
    if (this.#clearing) before.push(this.#clearing);
    const step = { kind, items: [], waits: before.length > 0, isStarted: false } as unknown as Step;
    const unlist = () => {
      steps.splice(steps.indexOf(step), 1);
      if (steps.length === 0 && this.#steps.get(key) === steps) this.#steps.delete(key);
    };
    const run = async () => {
      step.isStarted = true;
      if (!step.waits) step.deadline = now() + this.#timeout;
      if (kind === "get") unlist();
      try {
        return await task(step);
      } finally {
        if (kind !== "get") unlist();
        step.yield();
      }
    };
    step.yielded = new Promise((resolve) => (step.yield = resolve));
    step.done = new Promise((resolve, reject) => {
      step.resolve = resolve;
      after(before, run).then(resolve, reject);
    });
    steps.unshift(step);
    this.#steps.set(key, steps);
    return step;
  }
}

async function after<Result>(before: Promise<unknown>[], task: Task<Result>): Promise<Result> {
  await Promise.allSettled(before);
  try {
    return await task();
  } catch (error) {
    throw withoutStatus(error);
  }
}
