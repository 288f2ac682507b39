import { guard } from "./arguments.js";
import { LeaseLost, UpgradePending } from "./errors.js";
import { Lease } from "./lease.js";
import { Tx } from "./transaction.js";
import { post, type CallOptions, type Transport } from "./transport.js";
import { decode, Payload } from "./value.js";

/** An item in the response of a pop. */
export interface JobBody {
  id: string;
  job?: string;
  value: string;
  encoding?: string;
  attempt: number;
  lease: number;
}

export interface NackOptions extends CallOptions {
  /** The seconds until the job can be popped again. */
  delay?: number | undefined;
  /** Why the attempt has failed. The job keeps 1 KiB of its text and stack, which `items` shows. */
  error?: unknown;
}

const LONGEST_ERROR = 1024;

/** The text of anything that can be thrown, cut at a character, and the frames that still fit. */
function describe(error: unknown): string {
  let text = "an error without a text";
  let frames: string[] = [];
  try {
    text = String(error);
    if (text === "[object Object]") text = JSON.stringify(error);
    // Only V8 begins a stack with the error's text. All put the innermost frame first.
    const { stack = "" } = error as Error;
    frames = stack.split("\n").filter((line) => /^\s+at |@.*:\d+$/.test(line));
  } catch {
    // This must not prevent the nack.
  }
  const whole = [text, ...frames].join("\n");
  const bytes = new Uint8Array(LONGEST_ERROR);
  const { read, written } = new TextEncoder().encodeInto(whole, bytes);
  const kept = new TextDecoder().decode(bytes.subarray(0, written));
  return read > text.length && read < whole.length ? kept.slice(0, kept.lastIndexOf("\n")) : kept;
}

/** One attempt at an item of a queue. The item returns to the queue unless it is acknowledged. */
export class Job extends Payload {
  /** What `push` has resolved to. It stays the same through all attempts and moves. */
  readonly id: string | undefined;
  /** @internal */
  readonly attemptId: string;
  /** Counts from 1. */
  readonly attempt: number;
  /** A transaction that begins with the ack of this job. What you add happens exactly once. */
  readonly tx: Tx;
  /**
   * Whether the handler has used `lost` or seen a call for the job fail, and so may have returned
   * without doing its work.
   * @internal
   */
  heedsLoss = false;
  readonly #transport: Transport;
  readonly #lease: Lease;
  #isSettled = false;
  #wasReturned = false;

  /** @internal */
  constructor(
    transport: Transport,
    readonly queue: string,
    body: JobBody,
    ttl: number,
    sentAt: number,
  ) {
    super(decode(body.value, body.encoding));
    this.id = body.job;
    this.attemptId = body.id;
    this.attempt = body.attempt;
    this.tx = new Tx(transport).ack(this);
    this.#transport = transport;
    const fields = { key: queue, id: body.id, lease: ttl };
    const expired = () =>
      new LeaseLost(`the lease of a job of '${queue}' ended before it was renewed`);
    const terms = { path: "/queue/extend", fields, ttl, expired };
    this.#lease = new Lease(transport, terms, sentAt + Math.min(body.lease, ttl));
  }

  /** Aborts when the lease is lost, so that somebody else may get the job. */
  get lost(): AbortSignal {
    this.heedsLoss = true;
    return this.#lease.lost;
  }

  /**
   * Completes the job, together with all calls of `tx`. Throws LeaseLost if it is too late. It can
   * be repeated after any failure, since only one ack succeeds.
   */
  async ack(options?: CallOptions): Promise<void> {
    await this.#showFailure(this.complete(options));
  }

  /**
   * The ack of the worker, whose failure the handler does not see.
   * @internal
   */
  async complete(options?: CallOptions): Promise<void> {
    if (this.#wasReturned) throw new LeaseLost(`the job was returned to '${this.queue}'`);
    this.tx.seal();
    if (this.tx.size === 1) await this.#send("/queue/ack", {}, options);
    else if (!this.tx.isCommitted) await this.tx.send(options);
    this.settle();
  }

  /** Returns the job to its queue as a failed attempt. The calls of `tx` do not happen. */
  async nack(options?: NackOptions): Promise<void> {
    this.settle();
    this.#wasReturned = true; // the cluster would still take an ack
    const { delay, error } = options ?? {};
    const fields = { delay, error: error === undefined ? undefined : describe(error) };
    await this.#send("/queue/nack", fields, options);
  }

  /** Lets the lease end this many seconds from now. */
  async extend(lease: number, options?: CallOptions): Promise<void> {
    const send = () => this.#send("/queue/extend", { lease }, options);
    await this.#showFailure(this.#lease.extend(lease, send));
  }

  /** @internal */
  get lease(): Lease {
    return this.#lease;
  }

  /** @internal */
  get isSettled(): boolean {
    return this.#isSettled;
  }

  /** @internal */
  settle(): void {
    this.#isSettled = true;
    this.tx.seal();
    this.#lease.stop();
  }

  /**
   * Returns a job that was not begun. The attempt counts only in a cluster before 0.4.0.
   * @internal
   */
  async giveBack(): Promise<void> {
    this.settle();
    const request = post("/queue/nack", { key: this.queue, id: this.attemptId, counts: false });
    const mayRepeat = (error: unknown) => !(error instanceof UpgradePending);
    try {
      await this.#transport.send(request, { effect: "keyed", mayRepeat });
    } catch (error) {
      if (mayRepeat(error)) throw error;
      await this.nack();
    }
  }

  #showFailure(call: Promise<void>): Promise<void> {
    return call.catch((error: unknown) => {
      this.heedsLoss = true;
      throw error;
    });
  }

  async #send(path: string, fields: object, options: CallOptions | undefined): Promise<void> {
    try {
      await this.#transport.write(
        path,
        { key: this.queue, id: this.attemptId, ...fields },
        options,
      );
    } catch (error) {
      if (error instanceof LeaseLost) this.#lease.lose(error);
      throw error;
    }
  }

  static {
    guard(this, [
      "async ack({ signal, ... })",
      "async nack({ delay, error, signal })",
      "async extend(lease, { signal, ... })",
    ]);
  }
}
