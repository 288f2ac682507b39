import { LeaseLost, type InsiError } from "./errors.js";
import { Extensions } from "./extensions.js";
import { isVerdict } from "./net/failures.js";
import { backoff, now, onAbort, sleep, unlessAborted } from "./time.js";
import { post, type Transport } from "./net/transport.js";

/** The server's limit, in seconds. */
const LONGEST_TTL = 24 * 3600;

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
  #terms: Terms;
  readonly #lost = new AbortController();
  readonly #unlink: (() => void) | undefined;
  #renewedAt: number;
  #end: number;
  #isActive = true;
  #isKept = false;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #renewal: AbortController | undefined;
  #lastMove: Promise<void> | undefined;
  #isReturning = false;
  #extendCalls = 0;
  /** The end that `extend` has set. `#end` is earlier while a commit may have undone that. */
  #extendedEnd = -Infinity;
  #extensions: Extensions | undefined;
  #commits: Promise<unknown> | undefined;
  /** When a commit that holds the job has last succeeded. */
  heldAt = -Infinity;

  constructor(transport: Transport, terms: Terms, end: number) {
    this.#transport = transport;
    this.#terms = terms;
    this.#renewedAt = end - terms.ttl;
    this.#end = end;
    this.#unlink = onAbort(transport.closed, () => this.lose(transport.closed.reason));
  }

  /** Looks at the clock first, because timers are late in a process that was busy or stopped. */
  get lost(): AbortSignal {
    this.#checkEnd();
    return this.#lost.signal;
  }

  /** Whether the time has run out, also if the lease has ended earlier. */
  get isOver(): boolean {
    return now() >= this.#end;
  }

  get ttl(): number {
    return this.#terms.ttl;
  }

  /**
   * The seconds that a further extension needs, so that it does not undo one by `extend`. They are
   * rounded up, or each `extend` of a loop would have to wait for slightly shorter commits.
   */
  get length(): number {
    return Math.max(this.ttl, Math.ceil(this.#extendedEnd - now()));
  }

  /** Whether too little time is certain for a renewal in the background, as after a long wait. */
  get isStale(): boolean {
    return this.#end - now() < this.ttl / 3;
  }

  /**
   * If the time has run out, a length that would have lasted until now. Otherwise 0. It is twice
   * the time without a renewal, because a stall may begin just before one is due.
   */
  get neededTtl(): number {
    return now() < this.#end ? 0 : Math.min(Math.ceil(2 * (now() - this.#renewedAt)), LONGEST_TTL);
  }

  /** Takes effect with the next renewal. */
  changeTerms(terms: Terms): void {
    this.#terms = terms;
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

  /**
   * Lets the lease end after `ttl`, by a call of the caller's own. Repeats that call after the
   * commits that may undo it.
   */
  async extend(ttl: number, call: () => Promise<unknown>, signal?: AbortSignal): Promise<void> {
    const number = ++this.#extendCalls;
    const move = async () => {
      await this.#moveEnd(ttl, async (sentAt) => {
        await call();
        this.#extendedEnd = sentAt + ttl;
      });
      this.#schedule();
    };
    await move();
    if (!this.#extensions || this.#end >= this.#extendedEnd) return;
    await unlessAborted(this.#extensions.joinShorter(ttl), [signal]);
    if (this.#isReturning || number !== this.#extendCalls) return;
    await move().catch((error: unknown) => {
      // A loss before the end means that an ack or a removal has followed the extension.
      if (!(error instanceof LeaseLost) || now() >= this.#end) throw error;
    });
  }

  /** Notes the request of a commit that has just been sent with `length`. */
  noteExtension(request: Promise<unknown>): void {
    (this.#extensions ??= new Extensions()).add(request, this.length);
  }

  /** Resolves when the commits that hold the job so far have ended. Undefined if there are none. */
  get commits(): Promise<unknown> | undefined {
    return this.#commits;
  }

  /** Adds a commit to `commits`. It must not reject. */
  noteCommit(commit: Promise<unknown>): void {
    const all = (this.#commits = this.#commits?.then(() => commit) ?? commit);
    void all.then(() => {
      if (this.#commits === all) this.#commits = undefined;
    });
  }

  /** Waits for the last renewal. One that arrived after a nack would lease the job again. */
  async endRenewals(): Promise<void> {
    this.#isKept = false;
    this.#isReturning = true;
    this.#renewal?.abort();
    await this.#lastMove?.catch(() => undefined);
    await this.#commits;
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
  #moveEnd(
    ttl: number,
    call: (sentAt: number) => Promise<unknown>,
    isRenewal = false,
  ): Promise<void> {
    const move = async () => {
      if (isRenewal && this.#end > now() + ttl) return; // A longer extension has preceded it.
      // Any attempt may be the one that counts, so the time runs from the first.
      const sentAt = now();
      this.#extensions?.forgetEnded();
      await call(sentAt);
      this.#renewedAt = sentAt;
      this.#end = sentAt + Math.min(ttl, this.#extensions?.shortest ?? ttl);
    };
    return (this.#lastMove = this.#lastMove?.then(move, move) ?? move());
  }

  #renew(signal: AbortSignal | undefined, cut?: AbortSignal): Promise<void> {
    const { path, fields, ttl } = this.#terms;
    const patience = Math.min(ttl / 4, this.#transport.patience);
    const policy = { effect: "keyed", signal, cut, patience, semaphore: "renewals" } as const;
    return this.#moveEnd(ttl, () => this.#transport.send(post(path, fields), policy), true);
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
