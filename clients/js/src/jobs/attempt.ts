// The state of one attempt at a job. `Job` is what a handler sees of it.

import { jobValue, resultValue } from "./data.js";
import { describe } from "./describe.js";
import { InsiError, LeaseLost } from "../errors.js";
import type { RunLock } from "./isolation.js";
import type { Job } from "./job.js";
import type { Journal, JournalEntry } from "./journal.js";
import { toJson } from "../json.js";
import { onAbortSeen } from "../seen.js";
import { Lease, type Terms } from "../lease.js";
import { pickOptions, secondsOf } from "../options.js";
import { Refusals } from "./refusals.js";
import { resultKey } from "./result.js";
import { backoff, LONGEST_DELAY, now, Scope, sleep, type Seconds } from "../time.js";
import type { JobHeaders, Span } from "../net/tracer.js";
import { Tx } from "../transaction.js";
import { post, type CallOptions, type Transport } from "../net/transport.js";
import { bytesOf, encode } from "../value.js";

/** An item in the response of a pop. */
export interface JobBody {
  id: string;
  job: string;
  value: string;
  encoding?: string;
  attempt: number;
  lease: number;
  priority?: number;
  order_key?: string;
  fair_key?: string;
  batch?: string;
  child?: boolean;
  headers?: JobHeaders;
  journal?: JournalEntry[];
  crowded?: boolean;
}

/** The settings and services that the jobs of one consumer share. */
export interface Consumer {
  transport: Transport;
  /** The seconds for which a result is kept, if the queue keeps results. */
  results: number | undefined;
  stopping: AbortSignal;
  /** Only a worker renews the lease, and so can wait for a refusal to pass. */
  isWorker?: boolean;
  /** The name by which the cluster knows a worker. */
  name?: string;
  /** Sends a plain ack together with those of the worker's other jobs. */
  ack?: (attemptId: string) => Promise<void>;
  /** Receives the errors that no call throws. */
  report: (error: unknown, job: Job) => void;
}

export interface NackOptions extends CallOptions {
  /** The seconds until the job can be popped again. */
  delay?: Seconds | undefined;
  /** Why the attempt has failed. The job keeps 1 KiB of its text and stack, which `items` shows. */
  error?: unknown;
}

/** All that an attempt knows of its steps. */
interface StepsOfAttempt {
  readonly journal: Journal;
  readonly isWorking: boolean;
  checkComplete(): void;
  stepOf(error: unknown): string | undefined;
}

/** A sleep, wait or call that has ended a run. */
export interface Pause {
  /** In Unix milliseconds. A call without a timeout has Infinity. */
  end: number;
  /** Whether this run has begun it. */
  isNew: boolean;
}

/** The server's limit for the result of a child, in bytes. */
const LARGEST_CHILD_RESULT = 256 * 1024;

/** The seconds for which a commit that gets 507 is retried. */
const SPACE_WAIT = 300;

/** Names a job in a log line. */
export const sourceOf = (job: Job) => `queue '${job.queue}', job ${job.id}, attempt ${job.attempt}`;

/** A job, from its pop until it is settled. */
export class Attempt {
  readonly job: Job;
  readonly queue: string;
  readonly id: string;
  readonly consumer: Consumer;
  readonly lease: Lease;
  /** The ack, and the calls that commit with it. */
  readonly tx: Tx;
  /** The value that the handler has returned or set. It may have any type. */
  result: unknown;
  /**
   * Whether the handler has used `lost` or seen a call for the job fail, and so may have returned
   * without doing its work.
   */
  heedsLoss = false;
  /** The call of `postpone` or `fail`, which the handler may not have awaited. */
  returning: Promise<void> | undefined;
  /** The time at which the handler exceeds `jobTimeout`. */
  deadline = Infinity;
  /** The seconds of a lease that outlasts the stall of an earlier run, or 0. */
  leastLease = 0;
  /** The locks that a worker's handler has taken, and still holds. */
  readonly locks = new Set<RunLock>();
  pause: Pause | undefined;
  readonly #transport: Transport;
  readonly #isChild: boolean;
  #steps: StepsOfAttempt | undefined;
  /** The ack's field `restart` or `remove`. */
  #ending: object | undefined;
  /** The fields of an earlier attempt's ack, if this one only commits its work. */
  #adoptedFields: object | undefined;
  /** A pause has ended the run. The worker must postpone the job until then. */
  #wakeTime: number | undefined;
  #onLeave: ((nothing: undefined) => void) | undefined;
  #isLeft = false;
  #isSettled = false;
  #wasReturned = false;
  #isDropped = false;
  #isLossSeen = false;
  #isResultLost = false;
  #ownAck: Promise<void> | undefined;
  #timeoutError: LeaseLost | undefined;
  #stopping: Scope | undefined;
  #spaceWaits: { since: number; count: number } | undefined;
  #refusals: Refusals | undefined;
  #span: Span | undefined;
  #failure: { error: unknown } | undefined;

  constructor(job: Job, consumer: Consumer, body: JobBody, ttl: number, sentAt: number) {
    const { transport } = consumer;
    this.job = job;
    this.queue = job.queue;
    this.id = body.id;
    this.consumer = consumer;
    this.#transport = transport;
    this.#isChild = body.child ?? false;
    this.tx = new Tx(transport).ackAttempt(this);
    this.lease = new Lease(transport, this.#leaseTerms(ttl), sentAt + Math.min(body.lease, ttl));
  }

  // ---- the worker

  get stopping(): AbortSignal {
    // The job's own signal takes the listeners that a handler leaves behind away with it.
    this.#stopping ??= new Scope(this.consumer.stopping);
    if (this.#isSettled) this.#stopping.detach();
    return this.#stopping.signal;
  }

  /** Ends the handler's time. Only the worker's nack may follow. */
  expire(error: LeaseLost): void {
    this.#timeoutError = error;
    this.#drop();
    this.lease.lose(error);
  }

  get hasExpired(): boolean {
    return this.#timeoutError !== undefined;
  }

  /** Makes the worker continue without the handler, as if its process had ended. */
  leave(): void {
    this.#isLeft = true;
    this.#onLeave?.(undefined);
  }

  get isLeft(): boolean {
    return this.#isLeft;
  }

  /** Settles as the handler does, or resolves at `leave`. */
  unlessLeft(handler: Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#onLeave = resolve;
      if (this.#isLeft) resolve(undefined);
      handler.then(resolve, reject);
    });
  }

  /**
   * Makes a call for this job, which a worker repeats while a proxy refuses it. A call that
   * blocks other jobs is repeated only as long as at a stop.
   */
  retryRefusals<Result>(call: () => Promise<Result>, blocksOthers = false): Promise<Result> {
    const { isWorker, stopping, report } = this.consumer;
    if (!isWorker) return call();
    this.#refusals ??= new Refusals(this.#transport, this.lease.ttl, (error) =>
      report(error, this.job),
    );
    return this.#refusals.retry(call, () => blocksOthers || stopping.aborted);
  }

  async #call(send: () => Promise<unknown>): Promise<void> {
    try {
      await this.retryRefusals(send);
    } catch (error) {
      if (error instanceof LeaseLost) this.lease.lose(error);
      throw error;
    }
  }

  warn(text: string): void {
    console.warn("insi: %s: %s", sourceOf(this.job), text);
  }

  // ---- steps

  /** From now on, the steps can forbid an ack, and calls of `tx`. */
  watchSteps(steps: StepsOfAttempt): void {
    this.#steps = steps;
  }

  get isInStep(): boolean {
    return this.#steps?.isWorking ?? false;
  }

  /** Postpones the job for a pause, but in a worker only after its handler, which may yet do harm. */
  async suspend(pause: Pause): Promise<void> {
    this.#checkTime();
    this.#drop();
    this.pause = pause;
    this.#wakeTime = now() + (pause.end - Date.now()) / 1000;
    if (!this.consumer.isWorker) await this.finishSuspension();
  }

  /** Whether the job waits for `finishSuspension`. */
  get isSuspended(): boolean {
    return this.#wakeTime !== undefined;
  }

  finishSuspension(options?: CallOptions): Promise<void> {
    const left = Math.max((this.#wakeTime ?? 0) - now(), 0);
    const delay = Math.min(Math.ceil(left * 1000) / 1000, LONGEST_DELAY);
    return (this.returning = this.#return(() => ({ delay, counts: false }), options));
  }

  /** A handler that completes a suspended run has taken the pause for a failure, or ignored it. */
  async checkNotSuspended(): Promise<void> {
    if (!this.isSuspended) return;
    const harm = "the handler has ignored Suspended, and may have undone its steps";
    const error = new TypeError(`${harm}; await each sleep, wait or call, and let that error pass`);
    await this.fail(error);
    throw error;
  }

  // ---- the lease

  /** The signal for the handler. The library's own checks use `lease.lost`. */
  watchLoss(): AbortSignal {
    this.heedsLoss = true;
    const { lost } = this.lease;
    if (!Object.hasOwn(lost, "aborted")) onAbortSeen(lost, () => (this.#isLossSeen = true));
    return lost;
  }

  /** Notes that a call of the handler has found the job gone. */
  noteSeenLoss(error: InsiError): void {
    this.heedsLoss = this.#isLossSeen = true;
    this.lease.lose(error);
  }

  async extend(lease: number, options?: CallOptions): Promise<void> {
    // The `finally` that ends a heartbeat has not run, and the cluster would lease the job again.
    if (this.#isLeft && this.returning) return;
    this.#checkTime();
    const ttl = this.leastLease ? Math.max(lease, this.leastLease) : lease;
    const fields = { key: this.queue, id: this.id, lease: ttl };
    const policy = { signal: options?.signal, effect: "keyed", semaphore: "extensions" } as const;
    const send = () =>
      this.#call(() => this.#transport.send(post("/queue/extend", fields), policy));
    await this.#noteSeenFailure(this.lease.extend(ttl, send, options?.signal));
  }

  /** The longer lease begins with the next renewal. The handler's `extend` cannot undo it. */
  lengthenLease(ttl: number): void {
    this.leastLease = ttl;
    this.lease.changeTerms(this.#leaseTerms(ttl));
  }

  #leaseTerms(ttl: number): Terms {
    const fields = { key: this.queue, id: this.id, lease: ttl };
    const expired = () =>
      new LeaseLost(`the lease of a job of '${this.queue}' ended before it was renewed`);
    return { path: "/queue/extend", fields, ttl, expired };
  }

  #noteSeenFailure(call: Promise<void>): Promise<void> {
    return call.catch((error: unknown) => {
      this.heedsLoss = true;
      if (error instanceof LeaseLost && !this.#isSettled) this.noteFailure(error);
      if (error instanceof LeaseLost && !this.consumer.isWorker) this.endSpan();
      throw error;
    });
  }

  // ---- checks that throw LeaseLost

  /** The cluster would accept the calls of an attempt until the next one begins. */
  #checkTime(): void {
    if (this.#timeoutError) throw this.#timeoutError;
  }

  checkNotDropped(): void {
    if (this.#isDropped) throw new LeaseLost(`the job was returned to '${this.queue}'`);
  }

  checkMayAck(): void {
    this.checkNotDropped();
    this.#steps?.checkComplete();
  }

  /** A handler that has seen the loss may have stopped early, but an ack would still count. */
  async checkLossUnseen(who = "the handler"): Promise<void> {
    if (!this.#isLossSeen) return;
    await this.#ownAck?.catch(() => undefined); // The handler may not have awaited its ack.
    if (this.#isSettled) return;
    const cause: unknown = this.lease.lost.reason;
    throw new LeaseLost(`${who} returned after the loss of its lease`, { cause });
  }

  // ---- what commits with the ack

  setResult(value: unknown): void {
    this.#checkForAck("setResult");
    this.result = value;
  }

  /** Takes what the handler has returned. */
  offerResult(returned: unknown): void {
    const isLate = this.#isChild && this.#isSettled && !this.#wasReturned && !this.#ending;
    if (isLate && this.result === undefined && returned !== undefined) {
      this.warn("its parent lacks its result; call setResult before the ack");
    }
    this.result = returned ?? this.result;
  }

  restart(value: unknown): void {
    this.#checkForAck("restart");
    this.#ending = { ...encode({ restart: jobValue(value) }), taken: [] };
  }

  get restarts(): boolean {
    return this.#ending !== undefined && "restart" in this.#ending;
  }

  #checkForAck(call: string): void {
    // The next run would skip the step, and so lack this call.
    if (this.isInStep) throw new TypeError(`${call} came during a step; return the value from it`);
    if (this.#isSettled || this.#isDropped) {
      throw new TypeError(`the job is over; call ${call} before the ack`);
    }
  }

  /** The job was cancelled. Unlike a removal, an ack respects the lease, and later messages. */
  removeAtAck(): void {
    this.tx.keepOnlyAck();
    this.#ending = { remove: true };
  }

  /** The further fields of the ack in this transaction. Without any, it can share a request. */
  ackFields(tx = this.tx): object {
    const read = this.#steps?.journal.signalsRead(this.restarts, tx.pushesTo(this.queue));
    return this.#adoptedFields ?? { ...(this.#ending ?? this.#childResult()), ...read };
  }

  /** A handler that ends with a call of `job.tx` returns that, and means no result. */
  get #returned(): unknown {
    return Tx.is(this.result) ? undefined : this.result;
  }

  /** The field of a child's ack. Throws if its parent could never get the result. */
  #childResult(): { result: string } | undefined {
    if (!this.#isChild) return undefined;
    try {
      const result = toJson(this.#returned ?? null);
      if (bytesOf(result).length <= LARGEST_CHILD_RESULT) return { result };
      throw new RangeError("it has more than 256 KiB");
    } catch (cause) {
      throw new TypeError(`the result cannot reach the parent: ${String(cause)}`, { cause });
    }
  }

  /** Takes the ack that an earlier attempt could not commit. */
  adopt(earlier: Attempt): void {
    this.result = earlier.result;
    this.#ending = earlier.#ending;
    this.#adoptedFields = earlier.ackFields();
  }

  /** The call that stores the result, if the queue keeps results and this one can be stored. */
  resultCall(): object | undefined {
    const ttl = this.consumer.results;
    if (ttl === undefined || this.#ending) return undefined;
    try {
      const value = encode({ value: resultValue(this.#returned ?? "") });
      return { call: "/cache/set", key: resultKey(this.queue, this.job.id), ...value, ttl };
    } catch (error) {
      this.reportLostResult(error as Error);
      return undefined;
    }
  }

  reportLostResult(cause: Error): void {
    if (this.consumer.results === undefined || this.#isResultLost) return;
    this.#isResultLost = true;
    const error = new InsiError(`the result is not stored: ${cause.message}`, { cause });
    this.consumer.report(error, this.job);
  }

  // ---- acks

  /** The ack of the handler. */
  async ack(options?: CallOptions): Promise<void> {
    if (this.isSuspended) await this.checkNotSuspended();
    await (this.#ownAck = this.#noteSeenFailure(this.complete(options)));
  }

  /** The ack of the worker, whose failure the handler does not see. */
  async complete(options?: CallOptions): Promise<void> {
    if (this.#wasReturned) throw new LeaseLost(`the job was returned to '${this.queue}'`);
    this.#steps?.checkComplete();
    this.tx.seal();
    if (this.lease.commits) await this.lease.commits;
    let hasFields: boolean;
    try {
      hasFields = Object.keys(this.ackFields()).length > 0;
    } catch (error) {
      await this.fail(error); // Another attempt would only repeat the child's work.
      throw error;
    }
    const isPlain = this.tx.size === 1 && this.consumer.results === undefined && !hasFields;
    const share = options?.signal ? undefined : this.consumer.ack; // A signal ends all acks.
    const ack = () => {
      this.checkMayAck(); // The handler's time may end between two attempts.
      const fields = { key: this.queue, id: this.id };
      return share?.(this.id) ?? this.#transport.write("/queue/ack", fields, options);
    };
    if (isPlain) await this.#call(ack);
    else if (!this.tx.isCommitted) await this.inSpan(() => this.tx.send(options));
    this.settle();
  }

  /** Pauses after a commit has got 507, and resolves to whether it should be retried. */
  async waitForSpace(cause: InsiError, signal: AbortSignal | undefined): Promise<boolean> {
    const { isWorker, stopping, report } = this.consumer;
    const waits = (this.#spaceWaits ??= { since: now(), count: 0 });
    if (!isWorker || now() >= waits.since + SPACE_WAIT || this.#isSettled) return false;
    if (++waits.count === 1) {
      const message = `retrying the commit for up to ${SPACE_WAIT} s: ${cause.message}`;
      report(new InsiError(message, { cause }), this.job);
    }
    const scope = new Scope(stopping, this.lease.lost, signal);
    return sleep(backoff(waits.count, 0.1, 2), scope.signal).finally(() => scope.detach());
  }

  // ---- nacks

  async nack(options?: NackOptions): Promise<void> {
    this.#checkTime();
    await this.failAttempt(options);
  }

  /** The nack of the worker, which also follows a timeout. */
  async failAttempt(given?: NackOptions): Promise<void> {
    if (this.isSuspended) return this.finishSuspension({ signal: given?.signal });
    this.noteFailure(given?.error ?? "the job was returned");
    this.settle();
    this.#wasReturned = true; // The cluster would still take an ack.
    const names = ["delay", "error", "signal"];
    const options: NackOptions = pickOptions(`nack({ ${names.join(", ")} })`, given, names);
    const { delay, error } = options;
    const fields = { delay, error: this.#describe(error) };
    await this.lease.endRenewals();
    await this.#sendNack(fields, options);
  }

  async postpone(delay: Seconds, options?: CallOptions): Promise<void> {
    this.#checkTime();
    const fields = () => ({ delay: secondsOf("postpone", delay), counts: false });
    await (this.returning = this.#return(fields, options));
  }

  async fail(error: unknown, options?: CallOptions): Promise<void> {
    this.#checkTime();
    this.noteFailure(error);
    const fields = { dead: true, error: this.#describe(error) };
    await (this.returning = this.#return(() => fields, options));
  }

  /** Returns a job that was not begun. */
  async giveBack(): Promise<void> {
    this.settle();
    const request = post("/queue/nack", { key: this.queue, id: this.id, counts: false });
    await this.retryRefusals(() => this.#transport.send(request, { effect: "keyed" }), true);
  }

  /** If the nack fails, the job stays open, so that a worker counts the attempt as failed. */
  async #return(fields: () => object, options?: CallOptions): Promise<void> {
    this.#wakeTime = undefined;
    this.#drop();
    await this.lease.endRenewals();
    await this.#sendNack(fields(), options);
    this.settle();
  }

  /** Makes sure that nothing of this attempt commits. The cluster would still take an ack. */
  #drop(): void {
    this.#isDropped = this.#wasReturned = true;
    this.tx.seal();
  }

  #describe(error: unknown): string | undefined {
    return error === undefined ? undefined : describe(error, this.#steps?.stepOf(error));
  }

  #sendNack(fields: object, options: CallOptions | undefined): Promise<void> {
    const body = { key: this.queue, id: this.id, ...fields };
    return this.#call(() => this.#transport.write("/queue/nack", body, options));
  }

  // ---- the span

  startSpan(): void {
    const { queue: name, headers, id: job, attempt } = this.job;
    this.#span = this.#transport.tracer?.start({ type: "process", name, headers, job, attempt });
  }

  inSpan<Result>(task: () => Result): Result {
    return this.#span ? this.#span.run(task) : task();
  }

  /** The span shows the first error that ends the attempt. */
  noteFailure(error: unknown): void {
    this.#failure ??= { error };
  }

  endSpan(): void {
    this.#span?.end(this.#failure ?? {});
    this.#span = undefined;
  }

  // ---- the end

  get isSettled(): boolean {
    return this.#isSettled;
  }

  settle(): void {
    this.#isSettled = true;
    this.tx.seal();
    this.lease.stop();
    this.#stopping?.detach();
    if (!this.consumer.isWorker) this.endSpan(); // A worker's handler may continue after an ack.
  }
}
