// Repeats the deletions of a store that have failed. Otherwise a short fault would undo a logout.

import { isEndpointRefusal } from "../net/failures.js";
import { InsiError, type Client } from "../index.js";
import { backoff, unref } from "../time.js";
import { inBackground } from "../net/tracer.js";

const MOST_KEYS = 100_000;

/** The deletions in flight. They leave most of the client's connections to its other calls. */
const BATCH = 32;

/** The keys that are still to be deleted. Its pauses do not keep a program alive. */
export class PendingDeletions {
  /** A key stays here until its owner calls `forget`. */
  readonly #keys = new Set<string>();
  #isRunning = false;
  #hasOverflowed = false;

  constructor(
    readonly client: Client,
    readonly retry: (key: string) => Promise<unknown>,
  ) {}

  get keys(): ReadonlySet<string> {
    return this.#keys;
  }

  add(key: string): void {
    if (this.#keys.size < MOST_KEYS) {
      this.#keys.add(key);
    } else if (!this.#keys.has(key) && !this.#hasOverflowed) {
      this.#hasOverflowed = true;
      const message = `more than ${MOST_KEYS} deletions have failed; further keys keep old values`;
      this.client.context.report(new InsiError(message), "store");
    }
    if (!this.#isRunning)
      void inBackground(this.client.context.transport.tracer, () => this.#run());
  }

  /** The old value of the key was deleted or replaced. */
  forget(key: string): void {
    this.#keys.delete(key);
  }

  forgetAll(): void {
    this.#keys.clear();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    const { closed } = this.client.context.transport;
    for (let failures = 1; this.#keys.size > 0 && !closed.aborted;) {
      if (failures > 0) {
        await new Promise((resume) => unref(setTimeout(resume, backoff(failures, 100, 5000))));
      }
      const isShutOut = failures > 0 && this.#keys.size > 1 && (await this.#isShutOut());
      const outcomes = await Promise.allSettled(
        this.#nextBatch(isShutOut ? 1 : BATCH).map(this.retry),
      );
      failures = outcomes.some(({ status }) => status === "fulfilled") ? 0 : failures + 1;
    }
    this.#isRunning = this.#hasOverflowed = false;
  }

  /** Whether a proxy refuses even a harmless read. Whole batches would prolong a rate limit. */
  #isShutOut(): Promise<boolean> {
    return this.client.cache.get("probe").then(() => false, isEndpointRefusal);
  }

  /** The keys take turns, so that those which a firewall refuses do not keep the others waiting. */
  #nextBatch(size: number): string[] {
    const batch: string[] = [];
    for (const key of this.#keys) if (batch.push(key) === size) break;
    for (const key of batch) {
      this.#keys.delete(key);
      this.#keys.add(key);
    }
    return batch;
  }
}
