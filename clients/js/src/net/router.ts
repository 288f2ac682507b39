// Chooses the node for calls: the leader if possible, and the next one after a failure.

import { now } from "../time.js";

/** Asks for the names of a node and of its leader. A proxy may answer with any other JSON. */
type Ping = (node: string) => Promise<{ node?: unknown; leader?: unknown } | null>;

export const PING_TIMEOUT = 2;
const CALLS_PER_CHECK = 20;
const CHECK_INTERVAL = 2;
const PAUSE_AFTER_FAILURE = 10;
const RETRY_INTERVAL = 30;

/** Calls trigger the checks, so an idle client sends nothing and has no timer. */
export class Router {
  readonly #nodes: readonly string[];
  readonly #follows: boolean;
  readonly #ping: Ping;
  #current = 0;
  #home = 0;
  /** The calls since the last check. */
  #calls = 0;
  #failures = 0;
  #nextCheck = now() + CHECK_INTERVAL;
  #leader = "";
  #nextSearch = 0;

  constructor(nodes: readonly string[], followLeader: boolean, ping: Ping) {
    this.#nodes = nodes;
    this.#follows = followLeader && nodes.length > 1;
    this.#ping = (node) => ping(node).catch(() => null);
  }

  get node(): string {
    return this.#nodes[this.#current] ?? "";
  }

  /** For streams. Only failures move it, because a node limits its streams. */
  get home(): string {
    return this.#nodes[this.#home] ?? "";
  }

  /** Moves on to the target or the next node, unless another call has already left this one. */
  leave(node: string, target?: string): void {
    this.#failures++;
    this.#nextCheck = now() + PAUSE_AFTER_FAILURE;
    const next = (at: number) =>
      target ? this.#nodes.indexOf(target) : (at + 1) % this.#nodes.length;
    if (this.node === node) this.#current = next(this.#current);
    if (this.home === node) this.#home = next(this.#home);
  }

  /** Moves calls back to the streams' node after a 429, because limits count per node. */
  returnHome(node: string): void {
    if (this.node !== node) return;
    this.#failures++;
    this.#nextCheck = now() + RETRY_INTERVAL;
    this.#current = this.#home;
  }

  /** Notes a call that a node has served, and starts a check if one is due. */
  countCall(): void {
    if (!this.#follows || ++this.#calls < CALLS_PER_CHECK || now() < this.#nextCheck) return;
    this.#calls = 0;
    this.#nextCheck = now() + RETRY_INTERVAL; // It stays if a proxy hides /ping.
    void this.#check();
  }

  /** Moves to the leader, unless a node fails meanwhile. */
  async #check(): Promise<void> {
    const failures = this.#failures;
    const { node, leader } = (await this.#ping(this.node)) ?? {};
    if (typeof node !== "string" || typeof leader !== "string") return;
    let found = -1;
    // Searches for one leader are rare: it may be out of reach, or behind load balancers.
    if (leader && leader !== node && (leader !== this.#leader || now() >= this.#nextSearch)) {
      this.#nextSearch = now() + RETRY_INTERVAL;
      const answers = await Promise.all(
        this.#nodes.map(async (other) => (other === this.node ? null : this.#ping(other))),
      );
      found = answers.findIndex((answer) => answer?.node === leader && answer.leader === leader);
    }
    this.#leader = leader;
    if (this.#failures !== failures) return;
    if (found >= 0) this.#current = found;
    this.#nextCheck = now() + CHECK_INTERVAL;
  }
}
