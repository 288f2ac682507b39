// A store for Keyv 5, on the cache of INSI: new Keyv({ store: new KeyvInsi() })

import { BatchTooLarge, Conflict, connect, NoSuchCall, PayloadTooLarge } from "./index.js";
import type { Client, ConnectOptions } from "./index.js";

export interface KeyvInsiOptions extends ConnectOptions {
  /** A client to share, which `disconnect` leaves open. Default: one of the store's own. */
  client?: Client | undefined;
  /** What the store's keys begin with in the cache. Default: `keyv/`. */
  prefix?: string | undefined;
  /** The most seconds that an entry lives, up to the cluster's `cache.maxTTL`. Default: a day. */
  maxTtl?: number | undefined;
}

export class KeyvInsi {
  /** Keyv sets this, so each Keyv needs its own store. */
  namespace: string | undefined;
  /** Keyv offers `iterator` only for the dialects that it knows, and uses this for nothing else. */
  readonly opts = { dialect: "etcd" };
  readonly client: Client;
  readonly #ownsClient: boolean;
  readonly #prefix: string;
  readonly #maxTtl: number;

  constructor({ client, prefix = "keyv/", maxTtl = 86_400, ...options }: KeyvInsiOptions = {}) {
    this.client = client ?? connect(options);
    this.#ownsClient = !client;
    this.#prefix = prefix;
    this.#maxTtl = maxTtl;
  }

  async get(key: string): Promise<string | undefined> {
    return (await this.client.cache.get(this.#base + key))?.text;
  }

  /** Reads in as few calls as the server's limits allow. */
  async getMany(keys: string[]): Promise<(string | undefined)[]> {
    try {
      const entries = await this.client.cache.getMany(keys.map((key) => this.#base + key));
      return entries.map((entry) => entry?.text);
    } catch (error) {
      // A node before 0.4.0 does not know the call.
      if (error instanceof NoSuchCall) return Promise.all(keys.map((key) => this.get(key)));
      const isTooMuch = error instanceof BatchTooLarge || error instanceof PayloadTooLarge;
      if (!isTooMuch || keys.length === 1) throw error;
    }
    const half = keys.length >> 1;
    return (await this.getMany(keys.slice(0, half))).concat(await this.getMany(keys.slice(half)));
  }

  /** Keyv counts `ttl` in milliseconds. */
  async set(key: string, value: string, ttl?: number): Promise<void> {
    const seconds = ttl ? Math.min(Math.ceil(ttl) / 1000, this.#maxTtl) : this.#maxTtl;
    if (seconds > 0) await this.client.cache.set(this.#base + key, value, { ttl: seconds });
    else await this.client.cache.delete(this.#base + key);
  }

  /** Resolves to whether the entry existed. */
  async delete(key: string): Promise<boolean> {
    const exists = { key: this.#base + key, of: "cache", exists: true };
    try {
      await this.client.tx().call("/check", exists).cacheDelete(exists.key).commit();
      return true;
    } catch (error) {
      if (error instanceof Conflict) return false;
      throw error;
    }
  }

  async clear(): Promise<void> {
    await this.client.cache.deletePrefix(this.#base);
  }

  async *iterator(): AsyncGenerator<[key: string, value: string], void> {
    const base = this.#base;
    for await (const entry of this.client.cache.list(base)) {
      yield [entry.key.slice(base.length), entry.text];
    }
  }

  async disconnect(): Promise<void> {
    if (this.#ownsClient) await this.client.close();
  }

  /** Keyv listens for errors here. The store has none but those that its calls throw. */
  on(): this {
    return this;
  }

  /** No namespace begins with another one here, and `clear` works without Keyv's key prefix. */
  get #base(): string {
    return `${this.#prefix}${encodeURIComponent(this.namespace ?? "")}/`;
  }
}

export default KeyvInsi;
