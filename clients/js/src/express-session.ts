// A store for express-session, on the cache of INSI: session({ store: new InsiStore(), secret })

import session, { type SessionData } from "express-session";

import { cacheKey, clientOf, DAY, TtlLimit, type AdapterOptions } from "./adapter.js";
import type { Client } from "./index.js";
import { checkDuration } from "./time.js";

export interface InsiStoreOptions extends AdapterOptions {
  /** What the store's keys begin with in the cache. Default: `session/`. */
  prefix?: string | undefined;
  /** The seconds that a session lasts if its cookie does not expire. Default: a day. */
  ttl?: number | undefined;
  /** Only a change extends a session, so that other requests cost no write. */
  disableTouch?: boolean | undefined;
}

type Callback<Result = void> = (error: unknown, result?: Result) => void;

/** Passes the outcome to the callback, if there is one. */
function respond<Result>(callback: Callback<Result> | undefined, task: () => Promise<Result>) {
  task().then(
    (result) => callback?.(null, result),
    callback ?? ((error: unknown) => console.error("insi: session store:", error)),
  );
}

/** A full cache never evicts its sessions. */
export class InsiStore extends session.Store {
  readonly client: Client;
  readonly #prefix: string;
  readonly #ttl: number;
  readonly #touches: boolean;
  readonly #limit = new TtlLimit();

  constructor({ prefix, ttl, disableTouch, ...others }: InsiStoreOptions = {}) {
    super();
    this.client = clientOf("a session store", others);
    this.#prefix = prefix ?? "session/";
    this.#ttl = ttl ?? DAY;
    this.#touches = !disableTouch;
    checkDuration("ttl", this.#ttl);
  }

  get(id: string, callback: Callback<SessionData | null>): void {
    respond(callback, async () => {
      const entry = await this.client.cache.get(await cacheKey(this.#prefix, id));
      return entry ? (JSON.parse(entry.text) as SessionData) : null;
    });
  }

  set(id: string, data: SessionData, callback?: Callback): void {
    respond(callback, async () => {
      const value = JSON.stringify(data);
      await this.#keep(id, data, (key, ttl) => this.client.cache.set(key, value, { ttl }));
    });
  }

  override touch(id: string, data: SessionData, callback?: Callback): void {
    respond(callback, async () => {
      if (this.#touches)
        await this.#keep(id, data, (key, ttl) => this.client.cache.touch(key, ttl));
    });
  }

  destroy(id: string, callback?: Callback): void {
    respond(callback, async () => {
      await this.client.cache.delete(await cacheKey(this.#prefix, id));
    });
  }

  override all(callback: Callback<(SessionData & { id: string })[]>): void {
    respond(callback, async () => {
      const sessions = [];
      for await (const { key, text } of this.client.cache.list(this.#prefix)) {
        sessions.push({ ...(JSON.parse(text) as SessionData), id: key.slice(this.#prefix.length) });
      }
      return sessions;
    });
  }

  override length(callback: Callback<number>): void {
    respond(callback, async () => {
      const entries = this.client.cache.list(this.#prefix);
      let count = 0;
      while (!(await entries.next()).done) count++;
      return count;
    });
  }

  override clear(callback?: Callback): void {
    respond(callback, async () => {
      await this.client.cache.deletePrefix(this.#prefix);
    });
  }

  /** Writes a session with the time that its cookie has left, or deletes it if that is over. */
  async #keep(
    id: string,
    { cookie }: { cookie?: { expires?: Date | string | null | undefined } },
    write: (key: string, ttl: number) => Promise<unknown>,
  ) {
    const key = await cacheKey(this.#prefix, id);
    const left = cookie?.expires ? (+new Date(cookie.expires) - Date.now()) / 1000 : this.#ttl;
    if (left > 0) await this.#limit.apply(left, (ttl) => write(key, ttl));
    else await this.client.cache.delete(key);
  }
}
