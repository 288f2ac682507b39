// Lets a store's calls for one key take effect in their order, as on one connection to Redis.
// Frameworks rely on that: express-session sends a redirect while it still saves. Calls of one kind
// that pile up share a request, so a busy key is not limited to one call for each round trip.

import { withoutStatus } from "./adapter.js";
import { OutcomeUnknown, Unavailable, type Client } from "./index.js";
import { now } from "./time.js";

type Task<Result> = () => Promise<Result>;

type Kind = "get" | "write" | "touch" | "together";

/** The calls that share a request. Of their tasks, only the last one runs. */
interface Step {
  kind: Kind;
  /** What each call has brought. */
  items: unknown[];
  task?: (items: never[]) => Promise<unknown>;
  /** When its last call has used up the client's timeout. */
  deadline: number;
  /** Whether it had to wait for earlier steps. */
  waits: boolean;
  isStarted: boolean;
  done: Promise<unknown>;
}

interface Write<Value> {
  value: Value | undefined;
  task: Task<unknown>;
}

/** The last write replaces the others, except a deletion: a new value may be refused. */
async function writeLast(writes: Write<unknown>[]): Promise<unknown> {
  const existed = await writes.find(({ value }) => value === undefined)?.task();
  const last = writes.at(-1);
  if (last?.value !== undefined) await last.task();
  return existed;
}

const commute = (a: Kind, b: Kind) =>
  (a === "get" && b === "touch") || (a === "touch" && b === "get");

const tooLate = (kind: Kind) =>
  new (kind === "get" ? Unavailable : OutcomeUnknown)("this call and earlier ones took too long");

/** The calls of one store. Their errors have no `status`. */
export class CallOrder<Value> {
  readonly #timeout: number;
  /** The steps of each key that have not ended, the last one first. */
  readonly #steps = new Map<string, Step[]>();
  #clearing: Promise<unknown> | undefined;

  constructor(client: Client) {
    this.#timeout = client.context.transport.timeout;
  }

  /** A read after a write that has not been sent yet needs no request if that succeeds. */
  get(key: string, task: Task<Value | undefined>): Promise<Value | undefined> {
    const read = () => this.#run(key, "get", null, task);
    const step = this.#joinable(key, "get");
    if (step?.kind !== "write") return read();
    const { value } = step.items.at(-1) as Write<Value>;
    return this.#inTime(
      "get",
      step.done.then(() => value, read),
    );
  }

  /** A write after which the key has this value, or none. */
  async set(key: string, value: Value | undefined, task: Task<void>): Promise<void> {
    await this.#run(key, "write", { value, task }, writeLast);
  }

  /** Resolves to whether the key had a value, as far as the task tells that. */
  async delete(key: string, task: Task<unknown>): Promise<boolean> {
    const step = this.#joinable(key, "write");
    const before = step?.kind === "write" ? (step.items.at(-1) as Write<Value>) : undefined;
    const existed = await this.#run(key, "write", { value: undefined, task }, writeLast);
    return before ? before.value !== undefined : existed === true;
  }

  /** A write that changes no value. */
  touch(key: string, task: Task<void>): Promise<void> {
    return this.#run(key, "touch", null, task);
  }

  /** A write whose task does the work for the items of all calls that share it. */
  together<Item, Result>(
    key: string,
    item: Item,
    task: (items: Item[]) => Promise<Result>,
  ): Promise<Result> {
    return this.#run(key, "together", item, task);
  }

  /** Resolves when the calls so far have ended, for these keys or for all. */
  async earlier(keys: Iterable<string> = this.#steps.keys()): Promise<void> {
    const steps = Array.from(keys).flatMap((key) => this.#steps.get(key) ?? []);
    await Promise.allSettled([this.#clearing, ...steps.map(({ done }) => done)]);
  }

  /** A read of many keys. It may take long, so later calls do not wait for it. */
  async scan<Result>(task: () => Promise<Result>, keys?: string[]): Promise<Result> {
    await this.earlier(keys);
    try {
      return await task();
    } catch (error) {
      throw withoutStatus(error);
    }
  }

  /** A write of all keys. */
  async clear(task: () => Promise<unknown>): Promise<void> {
    const clearing = (this.#clearing = this.scan(task));
    this.#steps.clear(); // Later calls must not join an earlier step.
    try {
      await clearing;
    } finally {
      if (this.#clearing === clearing) this.#clearing = undefined;
    }
  }

  /** The last step that a call of this kind must follow, unless it has been sent. */
  #joinable(key: string, kind: Kind): Step | undefined {
    const last = this.#steps.get(key)?.find((step) => !commute(step.kind, kind));
    return last?.isStarted ? undefined : last;
  }

  #run<Item, Result>(
    key: string,
    kind: Kind,
    item: Item,
    task: (items: Item[]) => Promise<Result>,
  ): Promise<Result> {
    const last = this.#joinable(key, kind);
    const step = last?.kind === kind ? last : this.#add(key, kind);
    step.items.push(item);
    [step.task, step.deadline] = [task, now() + this.#timeout];
    const done = step.done as Promise<Result>;
    return step.waits ? this.#inTime(kind, done) : done;
  }

  /** A wait for earlier calls counts towards the timeout, or those of an outage would add up. */
  #inTime<Result>(kind: Kind, outcome: Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(tooLate(kind)), this.#timeout * 1000);
      void outcome.then(resolve, reject).then(() => clearTimeout(timer));
    });
  }

  #add(key: string, kind: Kind): Step {
    const steps = this.#steps.get(key) ?? [];
    const before = steps.filter((step) => !commute(step.kind, kind)).map(({ done }) => done);
    if (this.#clearing) before.push(this.#clearing);
    const run = async () => {
      await Promise.allSettled(before);
      step.isStarted = true;
      try {
        if (step.waits && now() > step.deadline) throw tooLate(kind);
        return await step.task?.(step.items as never[]);
      } catch (error) {
        throw withoutStatus(error);
      } finally {
        steps.splice(steps.indexOf(step), 1);
        if (steps.length === 0 && this.#steps.get(key) === steps) this.#steps.delete(key);
      }
    };
    const waits = before.length > 0;
    const step: Step = { kind, items: [], deadline: 0, waits, isStarted: false, done: run() };
    steps.unshift(step);
    this.#steps.set(key, steps);
    return step;
  }
}
