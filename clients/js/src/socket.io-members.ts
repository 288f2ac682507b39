// Knows which other Socket.IO servers exist, from their messages.
//
// Its clock advances only when this server's own heartbeats come back through the log. So an outage
// or a late stream makes no server count as gone: that takes silence while the cluster works.

import type { Client, TopicEvent } from "./index.js";
import { decode, Type, type Message } from "./socket.io-messages.js";

/** All in milliseconds. The library of 0.7.0 sends and expects heartbeats by the `legacy` pair. */
export interface Timing {
  interval: number;
  timeout: number;
  legacyInterval: number;
  legacyTimeout: number;
}

interface Member {
  /** A member with 0.7.0 is one namespace of a server. Any other one answers for all. */
  nsp: string | undefined;
  /** The position of its first message. It receives what follows that. */
  since: number;
  timeout: number;
  deadline: number;
  /** It is kept until its deadline, so that a late heartbeat does not bring it back. */
  hasLeft: boolean;
}

/** The heartbeats within which servers return after an outage. */
const RETURN = 2;

/** The milliseconds by which a heartbeat may be late, as when its server leaves a frozen node. */
const LATENESS = 4000;

export function timingOf(interval: number | undefined, timeout: number | undefined): Timing {
  const every = interval ?? Math.min(1000, (timeout ?? Infinity) / 3);
  const legacyInterval = interval ?? 5000;
  const timeoutAfter = (pause: number) => timeout ?? Math.max(pause + LATENESS, every * 3);
  return {
    interval: every,
    timeout: timeoutAfter(every),
    legacyInterval,
    legacyTimeout: timeoutAfter(legacyInterval),
  };
}

export class Members {
  readonly #members = new Map<string, Member>();
  #clock = 0;
  /** From this time on, no server is unknown. */
  #completeAt: number;

  constructor(
    readonly ownUid: string,
    readonly timing: Timing,
  ) {
    this.#completeAt = this.#window;
  }

  get isComplete(): boolean {
    return this.#clock >= this.#completeAt;
  }

  /** The uids of the servers that must answer a request at this position. */
  of(nsp: string, position = Infinity): string[] {
    const concerns = (member: Member) =>
      !member.hasLeft && member.since < position && (member.nsp ?? nsp) === nsp;
    return [...this.#members].filter(([, member]) => concerns(member)).map(([uid]) => uid);
  }

  /** Whether a server has 0.7.0, in this namespace or in any. */
  hasLegacy(name?: string): boolean {
    for (const { nsp, hasLeft } of this.#members.values()) {
      if (!hasLeft && nsp !== undefined && nsp === (name ?? nsp)) return true;
    }
    return false;
  }

  /** Notes a message of `age` milliseconds. Returns whether its sender is a new member. */
  hear({ uid, version, type, nsp, data }: Message, position: number, age = 0): boolean {
    if (uid === this.ownUid) return false;
    const known = this.#members.get(uid);
    const leaves = type === Type.ADAPTER_CLOSE && (!version || nsp === undefined);
    // Only a heartbeat shows that a server subscribes. 0.7.0 takes any message for one.
    if (!known && version && !data?.timeout && !leaves) return false;
    const member = known ?? {
      nsp: version ? undefined : nsp,
      since: position,
      timeout: data?.timeout ?? this.timing.legacyTimeout,
      deadline: -Infinity,
      hasLeft: false,
    };
    member.since = Math.min(member.since, position);
    member.deadline = Math.max(member.deadline, this.#clock - age + member.timeout);
    member.hasLeft ||= leaves;
    this.#members.set(uid, member);
    return !known;
  }

  /** Advances the clock by one heartbeat. */
  tick(): void {
    this.#clock += this.timing.interval;
    for (const [uid, { deadline }] of this.#members) {
      if (this.#clock > deadline) this.#members.delete(uid);
    }
  }

  /** Messages were lost, so a server may be unknown until its next heartbeat. */
  doubt(): void {
    this.#completeAt = Math.max(this.#completeAt, this.#clock + RETURN * this.timing.interval);
  }

  /**
   * Reads the events before this server's first heartbeat. Asking the others instead would not show
   * how long to wait for them. `wasLate`: an outage may have kept them from sending.
   */
  async recall(client: Client, first: TopicEvent, wasLate: boolean, signal: AbortSignal) {
    let [isWhole, hasPast] = [false, false];
    // A subscription begins at an index, not at a time, so each attempt goes back further.
    for (let span = 16, isLast = false; !isLast; span *= 4) {
      const after = Math.max(first.index - span, 0);
      let hasGap = false;
      for await (const event of client.subscribe(first.topic, { after: String(after), signal })) {
        hasGap ||= event.type === "gap";
        if (event.type === "gap" && event.to >= first.index) break;
        if (event.type === "gap") continue;
        const age = first.emittedAt.getTime() - event.emittedAt.getTime();
        hasPast ||= age > this.#window;
        isWhole ||= hasPast || (after === 0 && !hasGap);
        if (event.index >= first.index || !(isWhole || hasGap)) break;
        if (age <= this.#window) this.#recallOne(event, age);
      }
      isLast = isWhole || hasGap || signal.aborted;
    }
    if (signal.aborted) return;
    this.#completeAt = 0;
    if (!isWhole || (wasLate && hasPast)) this.doubt();
  }

  #recallOne(event: TopicEvent, age: number): void {
    try {
      this.hear(decode(event.data), 0, age);
    } catch {
      // The servers of that time have reported the foreign event.
    }
  }

  /** Each server sends a heartbeat within this time. */
  get #window(): number {
    return Math.max(this.timing.timeout, this.timing.legacyInterval + this.timing.interval);
  }
}
