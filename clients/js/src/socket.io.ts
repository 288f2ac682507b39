// An adapter for Socket.IO, on the events of INSI: new Server({ adapter: createAdapter() })

import type { Namespace } from "socket.io";
import { ClusterAdapterWithHeartbeat, type Adapter } from "socket.io-adapter";
import type { ClusterAdapterOptions, ClusterMessage, ClusterResponse } from "socket.io-adapter";

import { clientOf, type AdapterOptions } from "./adapter.js";
import { Closed, InsiError, type Client, type Gap, type TopicEvent } from "./index.js";
import { tagOf, warnOnce } from "./options.js";
import { backoff, sleep } from "./time.js";

export interface InsiAdapterOptions extends AdapterOptions, ClusterAdapterOptions {
  /** The topic that the servers of one application share. Default: `socket.io`. */
  topic?: string | undefined;
}

/** In JSON, a string that begins with one of these is base64, or a text that began with NUL. */
const [BYTES, TEXT] = ["\0b", "\0t"];

function replacer(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const raw = this[name]; // `value` has passed Buffer's toJSON.
  const view = tagOf(raw) === "ArrayBuffer" ? new Uint8Array(raw as ArrayBuffer) : raw;
  if (ArrayBuffer.isView(view)) {
    return BYTES + Buffer.from(view.buffer, view.byteOffset, view.byteLength).toString("base64");
  }
  return typeof value === "string" && value.startsWith("\0") ? TEXT + value : value;
}

function reviver(_: string, value: unknown): unknown {
  if (typeof value !== "string" || !value.startsWith("\0")) return value;
  return value.startsWith(BYTES) ? Buffer.from(value.slice(2), "base64") : value.slice(2);
}

/** All namespaces share one subscription, because a node limits its streams. */
class Channel {
  readonly #namespaces = new Map<string, Set<InsiAdapter>>();
  #stop: AbortController | undefined;
  #isOpen = false;

  constructor(
    readonly client: Client,
    readonly topic: string,
    readonly report: (error: unknown) => void,
  ) {}

  join(name: string, adapter: InsiAdapter): void {
    this.#namespaces.set(name, (this.#namespaces.get(name) ?? new Set<InsiAdapter>()).add(adapter));
    if (this.#isOpen) adapter.announce();
    if (!this.#stop) void this.#listen((this.#stop = new AbortController()).signal);
  }

  leave(name: string, adapter: InsiAdapter): void {
    const adapters = this.#namespaces.get(name);
    if (adapters?.delete(adapter) && adapters.size === 0) this.#namespaces.delete(name);
    if (this.#namespaces.size > 0) return;
    this.#stop?.abort();
    [this.#stop, this.#isOpen] = [undefined, false];
  }

  /** The event is a string, because a node limits the depth of JSON. */
  async publish(message: ClusterMessage | ClusterResponse): Promise<void> {
    try {
      await this.client.publish(this.topic, JSON.stringify(message, replacer), { ordered: true });
    } catch (error) {
      this.report(error);
    }
  }

  /** A server that starts during an outage has no caller to fail, so it keeps trying. */
  async #listen(signal: AbortSignal): Promise<void> {
    let after: string | undefined;
    for (let failures = 1; !signal.aborted; failures++) {
      const events = this.client.subscribe(this.topic, { after, signal });
      try {
        await events.ready();
        if (this.#stop?.signal !== signal) return;
        this.#isOpen = true;
        for (const adapters of this.#namespaces.values()) adapters.forEach((one) => one.announce());
        for await (const event of events) this.#deliver(event);
        return;
      } catch (error) {
        this.report(error);
        if (error instanceof Closed) return;
        after = events.cursor;
        await sleep(backoff(failures, 1, 10), signal);
      }
    }
  }

  #deliver(event: TopicEvent | Gap): void {
    try {
      if (event.type === "gap") throw new InsiError("broadcasts may be lost; see events.retention");
      const message = JSON.parse(event.data as string, reviver) as ClusterMessage;
      for (const adapter of this.#namespaces.get(message.nsp) ?? []) adapter.onMessage(message, "");
    } catch (error) {
      this.report(error);
    }
  }
}

class InsiAdapter extends ClusterAdapterWithHeartbeat {
  readonly #name: string;
  readonly #channel: Channel;
  #published: Promise<void> | undefined;

  constructor(namespace: Namespace, channel: Channel, options: ClusterAdapterOptions) {
    super(namespace, options);
    this.#name = namespace.name;
    this.#channel = channel;
    channel.join(this.#name, this);
  }

  override init(): void {
    // The channel calls `announce` instead, once the replies of the other servers can arrive.
  }

  announce(): void {
    super.init();
  }

  // eslint-disable-next-line @typescript-eslint/no-misused-promises -- Socket.IO awaits it.
  override async close(): Promise<void> {
    super.close();
    this.#channel.leave(this.#name, this);
    await this.#published;
  }

  override persistSession(): void {
    warnOnce("the adapter for Socket.IO ignores", "connectionStateRecovery");
  }

  /** Resolves at once, so that this server's own sockets do not wait for the cluster. */
  protected doPublish(message: ClusterMessage): Promise<string> {
    this.#published = this.#channel.publish(message);
    return Promise.resolve("");
  }

  /** The other servers ignore it, because they do not know its request. */
  protected doPublishResponse(_: string, response: ClusterResponse): Promise<void> {
    return this.#channel.publish(response);
  }
}

/** Takes options, or a client and then options, as the adapters for other databases do. */
export function createAdapter(
  first: Client | InsiAdapterOptions = {},
  second: InsiAdapterOptions = {},
): (namespace: Namespace) => Adapter {
  const options = { ...("publish" in first ? { client: first } : first), ...second };
  // The timeout lets a stream leave a frozen node before the other servers count as gone.
  const {
    topic,
    heartbeatInterval = 5000,
    heartbeatTimeout = 15_000,
    onError,
    ...others
  } = options;
  const client = clientOf(
    "the adapter for Socket.IO",
    others.client ? others : { ...others, onError },
  );
  const report = (error: unknown) =>
    onError ? onError(error, "Socket.IO") : console.error("insi: Socket.IO:", error);
  const channel = new Channel(client, topic ?? "socket.io", report);
  // Socket.IO calls this with `new`, which an arrow function would refuse.
  return function (namespace) {
    return new InsiAdapter(namespace, channel, { heartbeatInterval, heartbeatTimeout });
  };
}
