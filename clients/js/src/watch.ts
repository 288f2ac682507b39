import { Closed } from "./errors.js";
import { Stream, type StreamOptions } from "./stream.js";
import { onAbort } from "./time.js";
import type { CallOptions, Transport } from "./net/transport.js";
import { decode, kindName, type Kind, type Value } from "./value.js";

export interface WatchOptions extends StreamOptions {
  /** The kind of keys. The value of a counter is its digits. Default: `values`. */
  of?: Kind | undefined;
  /** Watches one key instead of a prefix. */
  exact?: boolean | undefined;
}

export interface Change {
  key: string;
  /** The new value, or undefined if the key was deleted or has expired. */
  value: Value | undefined;
  /** The seconds that a cache entry has left. */
  ttl: number | undefined;
  /** A full cache has removed the entry before its time. */
  evicted: boolean;
}

/** Changes that happened together, or a part of the state that follows a reset. */
export interface Batch {
  /** Forget all keys first. The whole state follows, and is complete at the next `index`. */
  reset: boolean;
  changes: Change[];
  /** If present, the keys are now as they were at this place in the cluster's log. */
  index: number | undefined;
  /** Pass it as `after` to resume after this batch. */
  cursor: string | undefined;
}

export interface MirrorOptions extends Pick<WatchOptions, "of">, CallOptions {
  /** Is called when keys or values have changed, but not for the first state. */
  onChange?: ((mirror: Mirror, changes: Change[]) => unknown) | undefined;
}

interface Frame {
  reset?: boolean;
  index?: number;
  changes: {
    key: string;
    value?: string;
    text?: string;
    encoding?: string;
    ttl?: number;
    evicted?: boolean;
  }[];
}

function parse(frame: Frame, cursor: string | undefined): Batch {
  const changes = frame.changes.map(
    ({ key, value, text = value, encoding, ttl, evicted = false }) => {
      return { key, value: text === undefined ? undefined : decode(text, encoding), ttl, evicted };
    },
  );
  return { reset: !!frame.reset, changes, index: frame.index, cursor };
}

function isSame(a: Value | undefined, b: Value | undefined): boolean {
  if (typeof a !== "object" || typeof b !== "object") return a === b;
  return a.length === b.length && a.every((byte, at) => byte === b[at]);
}

export function watch(transport: Transport, prefix: string, options: WatchOptions) {
  const query = { [options.exact ? "key" : "prefix"]: prefix, of: kindName(options.of) };
  return new Stream(transport, "/watch", query, options, parse);
}

/**
 * A map that follows the keys of a prefix, and always shows a state that the cluster has had.
 * During an outage it keeps the last one. Once it no longer follows, reading it throws the cause.
 */
export class Mirror implements ReadonlyMap<string, Value>, AsyncDisposable {
  readonly #batches: Stream<Batch>;
  /** The state that is arriving after a reset. */
  #loading: Map<string, Change> | undefined;
  readonly #shown = new Map<string, Value>();
  #index = 0;
  #failure: Error | undefined;

  private constructor(batches: Stream<Batch>) {
    this.#batches = batches;
  }

  /** @internal */
  static load(
    transport: Transport,
    prefix: string,
    options: MirrorOptions,
    report: (error: unknown) => void,
  ): Promise<Mirror> {
    const { of, signal, onChange } = options;
    const mirror = new Mirror(watch(transport, prefix, { of }));
    const unlink = signal && onAbort(signal, () => void mirror.close());
    return new Promise<Mirror>((resolve, reject) => {
      let isLoaded = false;
      const announce = (changes: Change[]) => {
        if (isLoaded && changes.length > 0) {
          new Promise((resolve) => resolve(onChange?.(mirror, changes))).catch(report);
        }
        isLoaded = true;
        resolve(mirror);
      };
      mirror.#follow(announce).then(
        () => {
          mirror.#failure = new Closed("the mirror is closed");
          reject(signal?.aborted ? (signal.reason as Error) : mirror.#failure);
        },
        (error: unknown) => {
          mirror.#failure = error as Error;
          (isLoaded ? report : reject)(error);
        },
      );
    }).finally(unlink);
  }

  /** Whether the mirror follows the cluster now. If not, it shows its last state. */
  get connected(): boolean {
    return this.#batches.connected && !this.#loading && !this.#failure;
  }

  /** The index of the last change. It reaches that of a write when the mirror shows the write. */
  get index(): number {
    return this.#index;
  }

  get size(): number {
    return this.#map.size;
  }

  get(key: string): Value | undefined {
    return this.#map.get(key);
  }

  has(key: string): boolean {
    return this.#map.has(key);
  }

  keys(): MapIterator<string> {
    return this.#map.keys();
  }

  values(): MapIterator<Value> {
    return this.#map.values();
  }

  entries(): MapIterator<[string, Value]> {
    return this.#map.entries();
  }

  [Symbol.iterator](): MapIterator<[string, Value]> {
    return this.entries();
  }

  forEach(visit: (value: Value, key: string, mirror: this) => void, thisArg?: unknown): void {
    for (const [key, value] of this) visit.call(thisArg, value, key, this);
  }

  async close(): Promise<void> {
    this.#failure ??= new Closed("the mirror is closed");
    await this.#batches.return();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #map(): Map<string, Value> {
    if (this.#failure) throw this.#failure;
    return this.#shown;
  }

  async #follow(announce: (changes: Change[]) => void): Promise<void> {
    for await (const { reset, changes, index } of this.#batches) {
      if (reset) {
        // A key that the new state does not name was deleted.
        const gone = { value: undefined, ttl: undefined, evicted: false };
        this.#loading = new Map([...this.#shown.keys()].map((key) => [key, { key, ...gone }]));
      }
      const latest = this.#loading ?? new Map<string, Change>();
      for (const change of changes) latest.set(change.key, change);
      if (this.#loading && index === undefined) continue;
      const news = [...latest.values()].filter(
        (one) => !isSame(one.value, this.#shown.get(one.key)),
      );
      for (const { key, value } of news) {
        if (value === undefined) this.#shown.delete(key);
        else this.#shown.set(key, value);
      }
      [this.#index, this.#loading] = [index ?? this.#index, undefined];
      announce(news);
    }
  }
}
