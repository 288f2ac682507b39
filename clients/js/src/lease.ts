import type { InsiError } from "./errors.js";
import { isVerdict } from "./failures.js";
import { backoff, now, onAbort, sleep } from "./time.js";
import { post, type Transport } from "./transport.js";

export interface Terms {
  /** The call that renews the lease for `ttl` seconds. */
  path: string;
  fields: object;
  ttl: number;
  /** The error with which the lease is lost when its time is over. */
  expired: () => InsiError;
}

/**
 * The time for which a lock or a job belongs to this client. It counts from when a request was
 * sent, so it is over here before it is over in the cluster.
 */
export class Lease {
  readonly #transport: Transport;
  readonly #terms: Terms;
  readonly #lost = new AbortController();
  readonly #unlink: (() => void) | undefined;
  #end: number;
  #isActive = true;
  #isKept = false;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #renewal: AbortController | undefined;
  #lastMove: Promise<void> | undefined;
  #extensions: Promise<unknown> | undefined;
  /** When a commit that holds the job has last succeeded. */
  heldAt = -Infinity;

  constructor(transport: Transport, terms: Terms, end: number) {
    this.#transport = transport;
    this.#terms = terms;
    this.#end = end;
    this.#unlink = onAbort(transport.closed, () => this.lose(transport.closed.reason));
  }

  /** Looks at the clock first, because timers are late in a process that was busy or stopped. */
  get lost(): AbortSignal {
    this.#checkEnd();
    return this.#lost.signal;
  }

  get ttl(): number {
    return this.#terms.ttl;
  }

  /** The seconds that a further extension needs, so that it does not undo one by `extend`. */
  get length(): number {
    return Math.max(this.ttl, this.#end - now());
  }

  /** Whether too little time is certain for a renewal in the background, as after a long wait. */
  get isStale(): boolean {
    return this.#end - now() < this.ttl / 3;
  }

  /** Renews a lease that is not yet watched, or loses it. `persist` may repeat a renewal. */
  async refresh(
    signal: AbortSignal | undefined,
    persist = (renew: () => Promise<void>) => renew(),
  ): Promise<void> {
    try {
      // After a slow renewal, the time may be over again.
      do await persist(() => this.#renew(signal));
      while (now() >= this.#end);
    } catch (error) {
      this.lose(error);
      throw error;
    }
  }

  /** Signals the loss on time from now on, and perhaps renews the lease in the background. */
  watch({ renew }: { renew: boolean }): void {
    this.#isKept = renew;
    this.#schedule();
  }

  /** Lets the lease end after `ttl`, by a call of the caller's own. */
  async extend(ttl: number, call: () => Promise<unknown>): Promise<void> {
    await this.#moveEnd(ttl, call);
    this.#schedule();
  }

  /** Resolves when the commits that hold the job so far have ended. Undefined if there are none. */
  get extensions(): Promise<unknown> | undefined {
    return this.#extensions;
  }

  /** Adds a commit to `extensions`. It must not reject. */
  noteExtension(call: Promise<unknown>): void {
    const all = (this.#extensions = this.#extensions?.then(() => call) ?? call);
    void all.then(() => {
      if (this.#extensions === all) this.#extensions = undefined;
    });
  }

  /** Waits for the last renewal. One that arrived after a nack would lease the job again. */
  async endRenewals(): Promise<void> {
    this.#isKept = false;
    this.#renewal?.abort();
    await this.#lastMove?.catch(() => undefined);
    await this.#extensions;
  }

  /** Ends the lease without a signal. */
  stop(): void {
    this.#isActive = false;
    clearTimeout(this.#timer);
    this.#renewal?.abort();
    this.#unlink?.();
  }

  lose(reason: unknown): void {
    if (!this.#isActive) return;
    this.stop();
    this.#lost.abort(reason);
  }

  get #renewalTime(): number {
    return this.#end - (this.ttl * 2) / 3;
  }

  #checkEnd(): void {
    if (this.#isActive && now() >= this.#end) this.lose(this.#terms.expired());
  }

  #schedule(): void {
    clearTimeout(this.#timer);
    this.#checkEnd(); // Not by `lost`: Node.js makes a signal at its first use, which is costly.
    if (!this.#isActive) return;
    const renews = this.#isKept && !this.#renewal;
    if (renews && now() >= this.#renewalTime) void this.#renewUntilLost();
    const next = renews && !this.#renewal ? this.#renewalTime : this.#end;
    this.#timer = setTimeout(() => this.#schedule(), Math.max(next - now(), 0) * 1000);
  }

  /** One such call runs at a time, or the cluster might apply them in another order. */
  #moveEnd(ttl: number, call: () => Promise<unknown>): Promise<void> {
    const move = async () => {
      // Any attempt may be the one that counts, so the time runs from the first.
      const sentAt = now();
      await call();
      this.#end = sentAt + ttl;
    };
    return (this.#lastMove = this.#lastMove?.then(move, move) ?? move());
  }

  #renew(signal: AbortSignal | undefined, cut?: AbortSignal): Promise<void> {
    const { path, fields, ttl } = this.#terms;
    const patience = Math.min(ttl / 4, this.#transport.patience);
    const policy = { effect: "keyed", signal, cut, patience, semaphore: "renewals" } as const;
    return this.#moveEnd(ttl, () => this.#transport.send(post(path, fields), policy));
  }

  async #renewUntilLost(): Promise<void> {
    const { signal } = (this.#renewal = new AbortController());
    for (let failures = 1; !signal.aborted; failures++) {
      try {
        // A request that was cut off could still arrive, and nobody would know when.
        await this.#renew(signal, this.#transport.closed);
        break;
      } catch (error) {
        if (isVerdict(error) || !this.#transport.mayPass(error)) this.lose(error);
        else await sleep(error.retryAfter ?? backoff(failures), signal);
      }
    }
    this.#renewal = undefined;
    this.#schedule();
  }
}
