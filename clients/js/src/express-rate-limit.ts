// A store for express-rate-limit, on the cache of INSI: rateLimit({ store: new InsiStore() })

import type { ClientRateLimitInfo, Options, Store } from "express-rate-limit";

import { cacheKey, clientOf, TtlLimit, type AdapterOptions } from "./adapter.js";
import { Conflict, type Client } from "./index.js";

export interface InsiStoreOptions extends AdapterOptions {
  /** What the store's keys begin with. Each limiter needs its own. Default: `rate/`. */
  prefix?: string | undefined;
}

interface Count {
  value: unknown;
  ttl?: number | undefined;
}

function infoOf({ value, ttl = 0 }: Count): ClientRateLimitInfo {
  return { totalHits: Number(value), resetTime: new Date(Date.now() + ttl * 1000) };
}

/** Counts in fixed windows, which begin with a key's first request, as `rateLimit` does. */
export class InsiStore implements Store {
  readonly client: Client;
  readonly prefix: string;
  readonly #limit = new TtlLimit();
  #window = 60;

  constructor({ prefix, ...others }: InsiStoreOptions = {}) {
    this.client = clientOf("a rate limit store", others);
    this.prefix = prefix ?? "rate/";
  }

  init({ windowMs }: Pick<Options, "windowMs">): void {
    this.#window = windowMs / 1000;
  }

  async get(key: string): Promise<ClientRateLimitInfo | undefined> {
    const entry = await this.client.cache.get(await cacheKey(this.prefix, key));
    return entry && infoOf(entry);
  }

  async increment(key: string): Promise<ClientRateLimitInfo> {
    return infoOf(await this.#bump(key, { value: 1 }));
  }

  /** A request that ends after its window does not begin a new one. */
  async decrement(key: string): Promise<void> {
    await this.#bump(key, { value: -1, exists: true }).catch((error: unknown) => {
      if (!(error instanceof Conflict)) throw error;
    });
  }

  async resetKey(key: string): Promise<void> {
    await this.client.cache.delete(await cacheKey(this.prefix, key));
  }

  async resetAll(): Promise<void> {
    await this.client.cache.deletePrefix(this.prefix);
  }

  async #bump(name: string, fields: object): Promise<Count> {
    const key = await cacheKey(this.prefix, name);
    return this.#limit.apply(this.#window, (ttl) =>
      this.client.call<Count>("/cache/bump", { key, ttl, ...fields }),
    );
  }
}
