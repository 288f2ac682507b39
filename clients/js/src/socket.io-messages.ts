// The messages between Socket.IO servers, and how they become events.
//
// They are those of socket.io-adapter's ClusterAdapter, which the library of 0.7.0 uses. That
// library ignores fields that it does not know, and messages without `nsp`.

import { InsiError, Unavailable, ValueTooLarge, type Client } from "./index.js";
import { tagOf } from "./options.js";
import { now } from "./time.js";

export const Type = {
  INITIAL_HEARTBEAT: 1,
  HEARTBEAT: 2,
  BROADCAST: 3,
  SOCKETS_JOIN: 4,
  SOCKETS_LEAVE: 5,
  DISCONNECT_SOCKETS: 6,
  FETCH_SOCKETS: 7,
  FETCH_SOCKETS_RESPONSE: 8,
  SERVER_SIDE_EMIT: 9,
  SERVER_SIDE_EMIT_RESPONSE: 10,
  BROADCAST_CLIENT_COUNT: 11,
  BROADCAST_ACK: 12,
  ADAPTER_CLOSE: 13,
  /** The response of a server that lacks the namespace. 0.7.0 has neither this nor the next. */
  NO_NAMESPACE: 100,
  PART: 101,
} as const;

export interface Data {
  requestId?: string | undefined;
  opts?: { rooms: string[]; except: string[]; flags?: object | undefined };
  packet?: unknown;
  rooms?: string[];
  close?: boolean;
  sockets?: unknown[];
  clientCount?: number;
  /** Of a heartbeat: its number, and the milliseconds of silence after which its sender is gone. */
  beat?: number;
  timeout?: number;
}

export interface Content {
  type: number;
  /** The namespace. A heartbeat or a close without one stands for the whole server. */
  nsp?: string;
  data?: Data;
  part?: { id: number; offset: number; total: number; text: string };
}

export interface Message extends Content {
  uid: string;
  /** 0.7.0 sends none. */
  version?: number;
}

const VERSION = 2;

/** The characters of a part, which common proxies and the cluster's default limits let pass. */
const LARGEST_PART = 2 ** 18;

/** The bytes of an event that need no trial, and the characters that are not split further. */
const SMALL = 256;

/** The seconds after which the next part cannot come any more: a client's longest timeout. */
const PART_TIMEOUT = 300;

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

/** The event is a string, because a node limits the depth of JSON. */
export const encode = (uid: string, content: Content): string =>
  JSON.stringify({ ...content, uid, version: VERSION }, replacer);

export const decode = (event: unknown) => JSON.parse(event as string, reviver) as Message;

const isTooLarge = (error: unknown) =>
  error instanceof ValueTooLarge || (error instanceof InsiError && error.status === 413);

/**
 * Publishes the messages of one server in their order, and splits those that are too large.
 * Only a refusal shows the limit, so later events wait for one that is larger than any before it.
 */
export class Outbox {
  #accepted = SMALL;
  #count = 0;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(
    readonly client: Client,
    readonly topic: string,
    readonly uid: string,
  ) {}

  /** Encodes the message at once, and resolves to its index. 0.7.0 reads only whole messages. */
  async send(content: Content, prefersWhole: boolean): Promise<number> {
    const text = encode(this.uid, content);
    const deadline = now() + this.client.context.transport.timeout;
    const queued = this.#queue.then(() => this.#enqueue(text, prefersWhole, deadline));
    this.#queue = queued.catch(() => undefined);
    return (await Promise.all(await queued)).at(-1) as number;
  }

  async #enqueue(text: string, prefersWhole: boolean, deadline: number) {
    if (now() > deadline) throw new Unavailable("earlier messages took too long");
    const [id, total] = [this.#count++, text.length];
    const writes: Promise<number>[] = [];
    let size = prefersWhole ? total : Math.min(total, LARGEST_PART);
    for (let offset = 0; offset < total;) {
      const part = { id, offset, total, text: text.slice(offset, offset + size) };
      const event = size === total ? text : encode(this.uid, { type: Type.PART, part });
      const bytes = Buffer.byteLength(JSON.stringify(event));
      const write = this.client.publish(this.topic, event, { ordered: true });
      write.catch((error: unknown) => {
        if (isTooLarge(error) && bytes <= this.#accepted) this.#accepted = SMALL; // A new limit.
      });
      try {
        if (bytes > this.#accepted) this.#accepted = await write.then(() => bytes);
        writes.push(write);
        offset += size;
      } catch (error) {
        if (!isTooLarge(error) || size <= SMALL) throw error;
        size = Math.min(size >> 1, LARGEST_PART);
      }
    }
    return writes;
  }
}

/** Joins the parts of messages. Those of one server arrive in order, but some may be lost. */
export class Assembler {
  readonly #begun = new Map<string, { id: number; text: string; deadline: number }>();

  /** Returns the whole message, once this completes it. */
  add(message: Message): Message | undefined {
    const { uid, part } = message;
    if (!part) return message;
    const begun = this.#begun.get(uid);
    const before = begun?.id === part.id ? begun.text : "";
    this.#begun.delete(uid);
    if (before.length !== part.offset) return undefined;
    const text = before + part.text;
    if (text.length === part.total) return decode(text);
    this.#begun.set(uid, { id: part.id, text, deadline: now() + PART_TIMEOUT });
    return undefined;
  }

  /** Drops the parts of servers that have ended in the middle of a message. */
  expire(): void {
    for (const [uid, { deadline }] of this.#begun) if (now() > deadline) this.#begun.delete(uid);
  }
}
