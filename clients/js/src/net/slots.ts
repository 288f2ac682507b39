// Gives each write a slot, and lets it end the writes that were given up and could undo it.
// docs/internals/clients.md has these rules, which all libraries share.

import { Skipped } from "./failures.js";
import type { HttpRequest } from "./stack.js";
import { now } from "../time.js";

/** The server's limit for Idempotency-Ends. */
const MOST_ENDS = 16;
const MOST_STUCK_KEYS = 100;
/** In seconds. */
const STUCK_MEMORY = 600;
const ANY_KEY = "";
/** A key follows it. Uploads and deletes share their slots. */
const BLOBS = /^\/blobs\//;

/**
 * The calls that can undo each other, for each kind of data. A lease or a fence guards the other
 * writes, and they must not fail for want of a slot that they name.
 */
const KINDS = [
  /^\/(set|setnx|cas|append|bump|batchset|batchdelete|atomic\/(add|new)|(atomic\/)?delete(\/prefix)?)$/,
  /^\/(cache\/(set|setnx|cas|bump|touch|delete(\/prefix)?)|queue\/(push|signal|new|delete|move|remove|purge))$/,
  /^\/events$/,
];

/** The keys, queues or topics that are written, by kind of data. */
type Subjects = Map<RegExp, Set<unknown>>;

/** Carries one write of one path at a time, and the cluster remembers only its last one. */
interface Slot {
  name: string;
  number: number;
}

/** Stands for the writes of one slot and kind that were given up, and may still arrive. */
interface Stuck {
  slot: Slot;
  kind: RegExp;
  /** Of the last one, as in Idempotency-Ends. */
  name: string;
  keys: Set<unknown>;
  since: number;
}

/** Only a verdict shows that no copy is stuck, because a proxy may have sent one elsewhere. */
export type Outcome = "succeeded" | "decided" | "open";

/** 32 letters and digits. */
export function randomName(): string {
  // This is the fast way, but pages that came over plain HTTP lack it. Next.js hides it behind a
  // method that fails a prerender, although no name ever reaches a page.
  const { randomUUID } = Object.getPrototypeOf(crypto) as Partial<Crypto>;
  if (randomUUID) return randomUUID.call(crypto).replaceAll("-", "");
  return crypto.getRandomValues(new Uint8Array(16)).toHex();
}

const bounded = (keys: Set<unknown>) => (keys.size > MOST_STUCK_KEYS ? new Set([ANY_KEY]) : keys);

const overlap = (some: Set<unknown>, others: Set<unknown>) =>
  some.has(ANY_KEY) || others.has(ANY_KEY) || !some.isDisjointFrom(others);

function subjectsOf(path: string, { path: target, body }: HttpRequest): Subjects {
  if (BLOBS.test(path)) return new Map([[BLOBS, new Set([target])]]);
  type Call = { call?: unknown; key?: unknown; topic?: unknown; do?: unknown } | null;
  const write = JSON.parse(typeof body === "string" ? body : "{}") as Call;
  const calls = path === "/transaction" ? [write?.do].flat() : [{ ...write, call: path }];
  const subjects: Subjects = new Map();
  for (const one of calls as (Call | undefined)[]) {
    const kind = KINDS.find((paths) => paths.test(String(one?.call)));
    if (!kind) continue;
    const keys = subjects.get(kind) ?? new Set();
    subjects.set(kind, bounded(keys.add(one?.key ?? one?.topic ?? ANY_KEY)));
  }
  return subjects;
}

/** A write's hold on its idempotency key and its slot. */
export class Claim {
  headers: Record<string, string> = {};
  readonly #slot: Slot;
  readonly #place: string;
  /** These cannot be applied once it has succeeded. Undefined while no attempt can succeed. */
  #stopped: Stuck[] | undefined;
  /** If there are too many, the present attempt only ends these. */
  #ending: Stuck[] | undefined;

  constructor(
    private readonly path: string,
    private readonly request: HttpRequest,
    private readonly idle: Slot[],
    private readonly stuck: Set<Stuck>,
  ) {
    this.#slot = idle.pop() ?? { name: randomName(), number: 0 };
    this.#place = `${this.#slot.name}:${++this.#slot.number}`;
    this.renew();
  }

  get #subjects(): Subjects {
    return subjectsOf(this.path, this.request);
  }

  /** Returns the earlier writes of its slot, and the others that could undo it. */
  #findStuck(): [own: Stuck[], others: Stuck[]] {
    if (this.stuck.size === 0) return [[], []];
    const [subjects, own, others] = [this.#subjects, [] as Stuck[], [] as Stuck[]];
    for (const one of this.stuck) {
      const keys = subjects.get(one.kind);
      if (now() > one.since + STUCK_MEMORY) this.stuck.delete(one);
      else if (keys && one.slot === this.#slot) own.push(one);
      else if (keys && overlap(keys, one.keys)) others.push(one);
    }
    return [own, others];
  }

  /** Lets further attempts end the writes that are stuck now. */
  renew(): void {
    const [own, others] = this.#findStuck();
    if (others.length > MOST_ENDS) {
      const at = Math.floor(Math.random() * others.length);
      this.#ending = [...others.slice(at), ...others.slice(0, at)].slice(0, MOST_ENDS);
    } else {
      const stopped = [...own, ...others]; // A success may be that of any attempt.
      this.#stopped = this.#stopped?.filter((one) => stopped.includes(one)) ?? stopped;
      this.#ending = undefined;
    }
    const names = (this.#ending ?? others).map(({ name }) => name);
    if (this.#ending) names.push("more");
    this.headers = { "idempotency-slot": this.#place, ...this.request.headers };
    if (names.length > 0) this.headers["idempotency-ends"] = names.join();
  }

  /** Returns whether the attempt with this error has only ended stuck writes. Another may follow. */
  nameNext(error: unknown): boolean {
    if (!this.#ending || !(error instanceof Skipped)) return false;
    for (const one of this.#ending) this.stuck.delete(one);
    this.renew();
    return true;
  }

  /** Frees the slot after the last attempt. */
  end(outcome: Outcome): void {
    if (outcome === "succeeded") for (const one of this.#stopped ?? []) this.stuck.delete(one);
    if (outcome === "open") for (const [kind, keys] of this.#subjects) this.#addStuck(kind, keys);
    this.idle.push(this.#slot);
  }

  /** The write takes the place of the earlier one of its slot, which its name ends too. */
  #addStuck(kind: RegExp, keys: Set<unknown>): void {
    const slot = this.#slot;
    const earlier = this.stuck.values().find((one) => one.slot === slot && one.kind === kind);
    if (earlier && this.stuck.delete(earlier)) keys = bounded(keys.union(earlier.keys));
    this.stuck.add({ slot, kind, keys, name: `${this.path} ${this.#place}`, since: now() });
  }
}

export class Slots {
  /** A stack for each path, so that the cluster soon forgets what only a burst has needed. */
  readonly #idle = new Map<string, Slot[]>();
  /** The oldest is first. */
  readonly #stuck = new Set<Stuck>();

  take(request: HttpRequest): Claim {
    const [path = ""] = BLOBS.exec(request.path) ?? request.path.split("?", 1);
    let idle = this.#idle.get(path);
    if (!idle) this.#idle.set(path, (idle = []));
    return new Claim(path, request, idle, this.#stuck);
  }

  /** Gives up all slots that exist now, because a clone of this machine has them too. */
  drop(): void {
    this.#idle.clear();
  }
}
