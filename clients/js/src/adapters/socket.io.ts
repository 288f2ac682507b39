// An adapter for Socket.IO, on the events of INSI: new Server({ adapter: createAdapter() })
/** @module socket.io */

import type { Namespace, Socket } from "socket.io";
import { Adapter, type BroadcastOptions, type Room } from "socket.io-adapter";

import { clientOf, type AdapterOptions } from "./adapter.js";
import type { Client } from "../index.js";
import { warnOnce } from "../options.js";
import { Channel } from "./socket.io-channel.js";
import { timingOf } from "./socket.io-members.js";
import { Type, type Data, type Message } from "./socket.io-messages.js";

export interface InsiAdapterOptions extends AdapterOptions {
  /** The topic that the servers of one application share. Default: `socket.io`. */
  topic?: string | undefined;
  /** The milliseconds between two heartbeats of this server. Default: 1000. */
  heartbeatInterval?: number | undefined;
  /** The milliseconds of silence after which it counts as gone. Default: 15000. */
  heartbeatTimeout?: number | undefined;
  /**
   * The milliseconds that a request may take unless it has a `timeout`. Default: 20000, or what it
   * takes to outlast `heartbeatTimeout`.
   */
  requestsTimeout?: number | undefined;
}

const encodeOptions = ({ rooms, except, flags }: BroadcastOptions) => ({
  rooms: [...rooms],
  except: [...(except ?? [])],
  flags,
});

const decodeOptions = ({ opts }: Data): BroadcastOptions => ({
  rooms: new Set(opts?.rooms),
  except: new Set(opts?.except),
  flags: opts?.flags ?? {},
});

function describe({ id, handshake, rooms, data }: Socket): object {
  // The store of express-session has circular references.
  const shown = { ...handshake, sessionStore: undefined };
  return { id, handshake: shown, rooms: [...rooms], data: data as unknown };
}

/** Each call is published and then applied to this server's sockets at once, as with Redis. */
class InsiAdapter extends Adapter {
  readonly #namespace: Namespace;
  readonly #channel: Channel;
  readonly #timeout: number | undefined;
  /** The number of servers that have counted their sockets for the broadcast just made. */
  #counted: Promise<number> | undefined;

  constructor(namespace: Namespace, channel: Channel, timeout: number | undefined) {
    super(namespace);
    this.#namespace = namespace;
    this.#channel = channel;
    this.#timeout = timeout;
    channel.join(namespace.name, this.#receive);
  }

  override close(): Promise<void> {
    return this.#channel.leave(this.#namespace.name, this.#receive);
  }

  override persistSession(): void {
    warnOnce("the adapter for Socket.IO ignores", "connectionStateRecovery");
  }

  override broadcast(packet: unknown, opts: BroadcastOptions): void {
    this.#publish(Type.BROADCAST, opts, { packet });
    super.broadcast(packet, opts);
  }

  override addSockets(opts: BroadcastOptions, rooms: Room[]): void {
    this.#publish(Type.SOCKETS_JOIN, opts, { rooms });
    super.addSockets(opts, rooms);
  }

  override delSockets(opts: BroadcastOptions, rooms: Room[]): void {
    this.#publish(Type.SOCKETS_LEAVE, opts, { rooms });
    super.delSockets(opts, rooms);
  }

  override disconnectSockets(opts: BroadcastOptions, close: boolean): void {
    this.#publish(Type.DISCONNECT_SOCKETS, opts, { close });
    super.disconnectSockets(opts, close);
  }

  /** Socket.IO calls `serverCount` right after this, and then waits for that many counts. */
  override broadcastWithAck(
    packet: unknown,
    opts: BroadcastOptions,
    onCount: (clientCount: number) => void,
    onAck: (response: unknown) => void,
  ): void {
    let servers = 1;
    const onResponse = ({ clientCount = 0 }: Data) => {
      servers++;
      onCount(clientCount);
    };
    const asked = this.#ask(Type.BROADCAST, opts, { packet }, onResponse, onAck);
    // After a failure, Socket.IO's own timer informs the caller.
    const counted = new Promise<number>((resolve) => {
      asked.then(
        () => resolve(servers),
        () => undefined,
      );
    });
    super.broadcastWithAck(packet, opts, onCount, onAck);
    this.#counted = counted;
    queueMicrotask(() => (this.#counted = undefined));
  }

  override async serverCount(): Promise<number> {
    const counted = this.#counted;
    this.#counted = undefined;
    return counted ?? 1 + (await this.#channel.count(this.#timeout));
  }

  override async fetchSockets(opts: BroadcastOptions): Promise<unknown[]> {
    const remote: unknown[][] = [];
    const [local] = await Promise.all([
      super.fetchSockets(opts) as Promise<unknown[]>,
      this.#ask(Type.FETCH_SOCKETS, opts, {}, ({ sockets = [] }) => remote.push(sockets)),
    ]);
    return local.concat(remote.flat());
  }

  override serverSideEmit(packet: unknown[]): void {
    const content = { type: Type.SERVER_SIDE_EMIT, nsp: this.#namespace.name, data: { packet } };
    if (typeof packet.at(-1) !== "function") {
      this.#channel.send(content);
      return;
    }
    const ack = packet.pop() as (error: unknown, responses: unknown[]) => void;
    const responses: unknown[] = [];
    this.#channel
      .request(content, this.#timeout, (data) => responses.push(data.packet))
      .then(
        () => ack(null, responses),
        (error: unknown) => ack(error, responses),
      )
      .catch(this.#channel.report);
  }

  #contentOf(type: number, opts: BroadcastOptions, data: Data) {
    return { type, nsp: this.#namespace.name, data: { ...data, opts: encodeOptions(opts) } };
  }

  #publish(type: number, opts: BroadcastOptions, data: Data): void {
    if (!opts.flags?.local) this.#channel.send(this.#contentOf(type, opts, data));
  }

  async #ask(
    type: number,
    opts: BroadcastOptions,
    data: Data,
    onResponse: (data: Data) => void,
    onAck?: (response: unknown) => void,
  ): Promise<void> {
    if (opts.flags?.local) return;
    const timeout = opts.flags?.timeout || this.#timeout;
    await this.#channel.request(this.#contentOf(type, opts, data), timeout, onResponse, onAck);
  }

  readonly #receive = (message: Message): void => {
    const { type, data = {} } = message;
    const [opts, { packet, rooms = [] }] = [decodeOptions(data), data];
    const respond = (type: number, fields: Data) => this.#channel.respond(message, type, fields);
    if (type === Type.BROADCAST && data.requestId) {
      super.broadcastWithAck(
        packet,
        opts,
        (clientCount) => respond(Type.BROADCAST_CLIENT_COUNT, { clientCount }),
        (response: unknown) => respond(Type.BROADCAST_ACK, { packet: response }),
      );
    } else if (type === Type.BROADCAST) {
      super.broadcast(packet, opts);
    } else if (type === Type.SOCKETS_JOIN) {
      super.addSockets(opts, rooms);
    } else if (type === Type.SOCKETS_LEAVE) {
      super.delSockets(opts, rooms);
    } else if (type === Type.DISCONNECT_SOCKETS) {
      super.disconnectSockets(opts, data.close === true);
    } else if (type === Type.FETCH_SOCKETS) {
      void super.fetchSockets(opts).then((sockets: Socket[]) => {
        respond(Type.FETCH_SOCKETS_RESPONSE, { sockets: sockets.map(describe) });
      });
    } else if (type === Type.SERVER_SIDE_EMIT) {
      let isAnswered = false;
      const ack = (response: unknown) => {
        if (!isAnswered) respond(Type.SERVER_SIDE_EMIT_RESPONSE, { packet: response });
        isAnswered = true;
      };
      const event = packet as [string, ...unknown[]];
      this.#namespace._onServerSideEmit(data.requestId ? [...event, ack] : event);
    }
  };
}

/** Takes options, or a client and then options, as the adapters for other databases do. */
export function createAdapter(
  first: Client | InsiAdapterOptions = {},
  second: InsiAdapterOptions = {},
): (namespace: Namespace) => Adapter {
  const options = { ...("publish" in first ? { client: first } : first), ...second };
  const { topic, heartbeatInterval, heartbeatTimeout, requestsTimeout, onError, ...others } =
    options;
  const client = clientOf(
    "the adapter for Socket.IO",
    others.client ? others : { ...others, onError },
  );
  /* eslint-disable @typescript-eslint/no-unnecessary-condition -- JavaScript may pass null. */
  const report = (error: unknown) =>
    client.context.report(error, "Socket.IO", onError ?? undefined);
  const timing = timingOf(heartbeatInterval, heartbeatTimeout);
  const channels = new WeakMap<object, Channel>();
  // Socket.IO calls this with `new`, which an arrow function would refuse.
  return function (namespace) {
    let channel = channels.get(namespace.server);
    if (!channel?.isOpen) channel = new Channel(client, topic ?? "socket.io", timing, report);
    channels.set(namespace.server, channel);
    return new InsiAdapter(namespace, channel, requestsTimeout ?? undefined);
  };
}
