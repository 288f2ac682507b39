import { AuthenticationFailed, InsiError } from "./errors.js";
import { isEndpointRefusal, Moved } from "./failures.js";
import { now } from "./time.js";

/**
 * A refusal concerns only its request if the endpoint has served harmless ones after each of this
 * many. After a single one, a proxy's route may just have returned.
 */
const CONFIRMATIONS = 3;

/** What the failed attempts of one call, or of one stream, have shown about the endpoints. */
export class Attempts {
  readonly untried: Set<string>;
  /** A call moves away from an endpoint only once, or slow nodes would make it bounce. */
  readonly movedFrom = new Set<string>();
  /** The last failure that was not a refusal by an endpoint. */
  outage: InsiError | undefined;
  failedAt = now();
  readonly #nodeCount: number;
  readonly #refusals = new Map<string, InsiError>();
  #hasMetBusyNode = false;
  #confirmations = 0;
  /** The endpoint that has served the last harmless request. */
  #serving: string | undefined;

  constructor(nodes: readonly string[]) {
    this.untried = new Set(nodes);
    this.#nodeCount = this.untried.size;
  }

  add(node: string, error: unknown): void {
    this.failedAt = now();
    this.untried.delete(node);
    if (error instanceof Moved) this.movedFrom.add(node);
    if (isEndpointRefusal(error)) {
      this.#refusals.set(node, error);
    } else if (error instanceof InsiError) {
      this.#refusals.delete(node);
      this.noteCheck(undefined);
      // A node holds its calls during an election, so they may move before they get its 503.
      this.#hasMetBusyNode ||=
        error instanceof Moved || error.status === 503 || error.status === 429;
      this.outage = error;
    }
  }

  /** The endpoints whose proxies may refuse only this request. */
  get doubtful(): string[] {
    const refusals = [...this.#refusals];
    return refusals.flatMap(([node, error]) => (error instanceof AuthenticationFailed ? [] : node));
  }

  /**
   * The harmless requests of the next check of those. Each check is longer than the last, or a
   * round robin could give only the call to the replica of a proxy that lacks the route.
   */
  get checkLength(): number {
    return this.#confirmations + 1;
  }

  /** Takes the endpoint that has served them all, if any. */
  noteCheck(serving: string | undefined): void {
    this.#serving = serving;
    this.#confirmations = serving ? this.#confirmations + 1 : 0;
  }

  /** The refusal, if a proxy refuses this very request, as a firewall does, and passes others. */
  get block(): InsiError | undefined {
    const isConfirmed = this.#confirmations >= CONFIRMATIONS;
    return this.#serving && isConfirmed ? this.#refusals.get(this.#serving) : undefined;
  }

  /** The node to try next. Other calls move the current one, so this one might always skip some. */
  choose(current: string): string {
    if (this.#serving) return this.#serving;
    if (this.#refusals.size === 0 || this.untried.has(current)) return current;
    return this.untried.values().next().value ?? current;
  }

  /** The refusal that ends the call, unless the other endpoints may only be electing a leader. */
  finalRefusal(wasServed: boolean): InsiError | undefined {
    const share = this.#refusals.size / this.#nodeCount;
    const mayRecover = this.#hasMetBusyNode || (wasServed && share < 0.5);
    if (this.untried.size > 0 || (mayRecover && share <= 0.5)) return undefined;
    const refusals = [...this.#refusals.values()];
    return refusals.find((error) => error instanceof AuthenticationFailed) ?? refusals[0];
  }
}
