// The token of a client, which a function of the program may supply and renew.

import { AuthenticationFailed, Forbidden, Unavailable } from "../errors.js";
import { now, unlessAborted, unref } from "../time.js";

export type TokenFunction = () => string | Promise<string>;

/** A new token that a node refuses later than this has expired while the request waited. */
const SHORTEST_LIFE = 0.5;

export function checkToken(token: string): string {
  // The HTTP stack would refuse it, too, but might quote it in its message.
  if (/[^ -~]/.test(token)) throw new TypeError("the token has characters that no token has");
  return token;
}

/** The failure of a token function. No node is to blame, and a later call may succeed. */
export class NoToken extends Unavailable {
  override name = "Unavailable";
}

/** A token function has thrown AuthenticationFailed, so asking again would not help. */
export class SignedOut extends AuthenticationFailed {
  override name = "AuthenticationFailed";
}

type Signals = (AbortSignal | undefined)[];

/** Asks a function for tokens, once for all calls that need a new one. */
export class TokenSource {
  /** The last token, even if it was refused. */
  token = "";
  readonly #ask: TokenFunction;
  readonly #timeout: number;
  #isUsable = false;
  #asking: Promise<void> | undefined;
  #renewed = new AbortController();

  constructor(ask: TokenFunction, timeout: number) {
    this.#ask = ask;
    this.#timeout = timeout;
  }

  /** Fires at the end of the next `renew`. */
  get renewed(): AbortSignal {
    return this.#renewed.signal;
  }

  /** Waits for a token that no node has refused. Returns undefined if there is one. */
  ready(...signals: Signals): Promise<void> | undefined {
    return this.#isUsable ? undefined : unlessAborted(this.#share(), signals);
  }

  /** Gets a token that is signed after this call, which the one being fetched may not be. */
  async renew(...signals: Signals): Promise<void> {
    for (const signal of signals) signal?.throwIfAborted();
    const share = () => this.#share();
    await unlessAborted(this.#asking?.then(share, share) ?? share(), signals);
    const renewed = this.#renewed;
    this.#renewed = new AbortController();
    renewed.abort();
  }

  /** Replaces a token that still works, but keeps it if the function fails. */
  async offerRenewal(...signals: Signals): Promise<void> {
    if (!this.#isUsable) return;
    await unlessAborted(
      this.#share().catch(() => undefined),
      signals,
    );
  }

  refuse(token: string): void {
    if (token === this.token) this.#isUsable = false;
  }

  #share(): Promise<void> {
    return (this.#asking ??= this.#fetch().finally(() => (this.#asking = undefined)));
  }

  async #fetch(): Promise<void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    try {
      const token: unknown = await new Promise((resolve, reject) => {
        timer = setTimeout(reject, this.#timeout * 1000, new Error("it did not return in time"));
        unref(timer);
        Promise.resolve(this.#ask()).then(resolve, reject);
      });
      if (typeof token !== "string" || !token.trim()) throw new TypeError("it returned no string");
      this.token = checkToken(token.trim());
      this.#isUsable = true;
    } catch (cause) {
      if (cause instanceof AuthenticationFailed) throw new SignedOut(cause.message, { cause });
      throw new NoToken(`the token function has failed: ${String(cause)}`, { cause });
    } finally {
      clearTimeout(timer);
    }
  }
}

/**
 * The attempts of one call or stream, which get a new token once for each token that expires,
 * and once after a 403.
 */
export class Renewal {
  readonly #source: TokenSource;
  #token = "";
  #isNew = false;
  #usedAt = 0;
  #wasForbidden = false;
  #wantsWider = false;

  constructor(source: TokenSource) {
    this.#source = source;
  }

  /** Call it before each attempt. Returns undefined if that need not wait. */
  ready(...signals: Signals): Promise<void> | undefined {
    const mayWiden = this.#wantsWider && this.#token === this.#source.token;
    this.#wantsWider = false;
    const ready = () => this.#source.ready(...signals);
    const waiting = mayWiden ? this.#source.offerRenewal(...signals).then(ready) : ready();
    if (waiting) return waiting.then(() => this.#noteUse());
    this.#noteUse();
    return undefined;
  }

  #noteUse(): void {
    [this.#token, this.#usedAt] = [this.#source.token, now()];
  }

  /** Whether the next attempt gets a new token, because of this error. The first 401 always does. */
  follows(error: unknown, hasTime: boolean): boolean {
    if (error instanceof SignedOut) return false;
    // The backend may sign more by now, such as the topic of a room that the visitor has joined.
    if (error instanceof Forbidden && !this.#wasForbidden) {
      return (this.#wasForbidden = this.#wantsWider = true);
    }
    // An outage may outlast the new token.
    if (!(error instanceof AuthenticationFailed)) return (this.#isNew = false);
    if (this.#isNew && (!hasTime || now() < this.#usedAt + SHORTEST_LIFE)) return false;
    this.refuse();
    return (this.#isNew = true);
  }

  /** Makes the next attempt ask for a token. */
  refuse(): void {
    this.#source.refuse(this.#token);
  }
}
