// The messages between Socket.IO servers, and their form as events.
//
// The types below 100 are those of socket.io-adapter's ClusterAdapter.

import { tagOf } from "../options.js";
import type { ProcessId } from "./socket.io-process.js";
import { now } from "../time.js";

export const Type = {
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
  /** The response of a server that lacks the namespace. */
  NO_NAMESPACE: 100,
  PART: 101,
  /** The sender has counted a silent server as gone. */
  GONE: 102,
} as const;

export interface Data {
  requestId?: string | undefined;
  opts?: { rooms: string[]; except: string[]; flags?: object | undefined };
  packet?: unknown;
  rooms?: string[];
  close?: boolean;
  sockets?: unknown[];
  clientCount?: number;
  /** A heartbeat's number, and the milliseconds of silence after which its sender is gone. */
  beat?: number;
  timeout?: number;
  process?: ProcessId | undefined;
  /** The uid of the server that has counted as gone. */
  gone?: string;
}

export interface Content {
  type: number;
  /** The namespace of a call. Other messages concern the whole server. */
  nsp?: string;
  data?: Data;
  part?: { id: number; offset: number; total: number; text: string };
}

export interface Message extends Content {
  uid: string;
}

/** Each message names the version of its format. */
const VERSION = 2;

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
