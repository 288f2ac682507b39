// Knows which other Socket.IO servers exist, from their messages.
//
// Its clock advances only when this server's own heartbeats come back through the log. So an outage
// or a late stream makes no server count as gone: that takes silence while the cluster works.
// A blocked server is silent too, so only the end of its process can shorten that wait.

import type { Client, TopicEvent } from "../index.js";
import { decode, Type, type Message } from "./socket.io-messages.js";
import { ownProcess, stateOf, type ProcessId } from "./socket.io-process.js";

/** In milliseconds. */
export interface Timing {
  interval: number;
  timeout: number;
}

interface Member {
  /** The position of its first message. It receives what follows that. */
  since: number;
  timeout: number;
  deadline: number;
  /** The member is kept until its deadline, so that a late heartbeat does not bring it back. */
  hasLeft: boolean;
  /** The member's process, if it was seen running here. A cloned VM's pids only seem local. */
  process: ProcessId | undefined;
}

/** The heartbeats within which servers return after an outage. */
const RETURN = 2;

/** The milliseconds for which a live server may be silent, as when it computes or fails over. */
const SILENCE = 15_000;

export function timingOf(interval: number | undefined, timeout: number | undefined): Timing {
  const every = interval ?? Math.min(1000, (timeout ?? Infinity) / 3);
  return { interval: every, timeout: timeout ?? Math.max(SILENCE, every * 3) };
}

export class Members {
  readonly ownProcess = ownProcess();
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

  /** The milliseconds that this server has counted. */
  get clock(): number {
    return this.#clock;
  }

  /** No server that falls silent now counts for more milliseconds. */
  get longestTimeout(): number {
    let longest = this.timing.timeout;
    for (const { timeout, hasLeft } of this.#members.values()) {
      if (!hasLeft) longest = Math.max(longest, timeout);
    }
    return longest;
  }

  get isComplete(): boolean {
    return this.#clock >= this.#completeAt;
  }

  /** The uids of the servers that must answer a request at this position. */
  of(position = Infinity): string[] {
    const concerns = (member: Member) => !member.hasLeft && member.since < position;
    return [...this.#members].filter(([, member]) => concerns(member)).map(([uid]) => uid);
  }

  /** Notes a message of `age` milliseconds. */
  hear({ uid, type, data }: Message, position: number, age = 0): void {
    if (uid === this.ownUid) return;
    const known = this.#members.get(uid);
    const leaves = type === Type.ADAPTER_CLOSE;
    // Only a heartbeat shows that a server subscribes.
    if (!known && !data?.timeout && !leaves) return;
    const member = known ?? {
      since: position,
      timeout: Math.max(data?.timeout ?? 0, this.timing.timeout),
      deadline: -Infinity,
      hasLeft: false,
      process: stateOf(data?.process, this.ownProcess) === "running" ? data?.process : undefined,
    };
    member.since = Math.min(member.since, position);
    member.deadline = Math.max(member.deadline, this.#clock - age + member.timeout);
    member.hasLeft ||= leaves;
    this.#members.set(uid, member);
  }

  /** Advances the clock by one heartbeat. Returns the uids of those that were silent too long. */
  tick(): string[] {
    const silent = [];
    for (const [uid, member] of this.#members) {
      const wasHeard = member.deadline - member.timeout >= this.#clock;
      member.hasLeft ||= !wasHeard && stateOf(member.process, this.ownProcess) === "ended";
      if (this.#clock + this.timing.interval <= member.deadline) continue;
      this.#members.delete(uid);
      if (!member.hasLeft) silent.push(uid);
    }
    this.#clock += this.timing.interval;
    return silent;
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
      const message = decode(event.data);
      // A restarted server finds its predecessor here.
      if (stateOf(message.data?.process, this.ownProcess) !== "ended") this.hear(message, 0, age);
    } catch {
      // The servers of that time have reported the foreign event.
    }
  }

  /** Each server sends a heartbeat within this time. */
  get #window(): number {
    return Math.max(this.timing.timeout, RETURN * this.timing.interval);
  }
}
