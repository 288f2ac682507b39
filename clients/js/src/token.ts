// The token of a client, which a function of the program may supply and renew.

import { AuthenticationFailed, Unavailable } from "./errors.js";
import { now, onAbort, unref } from "./time.js";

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

/** Asks a function for tokens, once for all calls that need a new one. */
export class TokenSource {
  /** The last token, even if it was refused. */
  token = "";
  readonly #ask: TokenFunction;
  readonly #timeout: number;
  #isUsable = false;
  #asking: Promise<void> | undefined;

  constructor(ask: TokenFunction, timeout: number) {
    this.#ask = ask;
    this.#timeout = timeout;
  }

  /** Resolves when there is a token that no node has refused. */
  async ready(signal: AbortSignal): Promise<void> {
    if (this.#isUsable) return;
    const asking = (this.#asking ??= this.#renew().finally(() => (this.#asking = undefined)));
    let detach: (() => void) | undefined;
    await new Promise<void>((resolve, reject) => {
      detach = onAbort(signal, () => reject(signal.reason as Error));
      asking.then(resolve, reject);
    }).finally(() => detach?.());
  }

  refuse(token: string): void {
    if (token === this.token) this.#isUsable = false;
  }

  async #renew(): Promise<void> {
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
      throw new NoToken(`the token function has failed: ${String(cause)}`, { cause });
    } finally {
      clearTimeout(timer);
    }
  }
}

/** The attempts of one call or stream, which get a new token once for each token that expires. */
export class Renewal {
  readonly #source: TokenSource;
  #token = "";
  #isNew = false;
  #usedAt = 0;

  constructor(source: TokenSource) {
    this.#source = source;
  }

  /** Call it before each attempt. */
  async ready(signal: AbortSignal): Promise<void> {
    await this.#source.ready(signal);
    [this.#token, this.#usedAt] = [this.#source.token, now()];
  }

  /** Whether the next attempt gets a new token, because of this error. The first 401 always does. */
  follows(error: unknown, hasTime: boolean): boolean {
    // An outage may outlast the new token.
    if (!(error instanceof AuthenticationFailed)) return (this.#isNew = false);
    if (this.#isNew && (!hasTime || now() < this.#usedAt + SHORTEST_LIFE)) return false;
    this.#source.refuse(this.#token);
    return (this.#isNew = true);
  }
}
