import type { Context } from "./context.js";
import { LeaseLost, QueueEmpty, QueueNotFound } from "./errors.js";
import { Job, type JobBody } from "./job.js";
import { waitInLine } from "./line.js";
import { checkDuration, now } from "./time.js";
import type { CallOptions } from "./transport.js";
import { encode, type Value } from "./value.js";
import { work, type Handler, type WorkOptions } from "./worker.js";

export interface QueueOptions {
  /** The seconds after which the job of a dead worker returns. Default: the queue's, or 30. */
  lease?: number | undefined;
  /** A job that has failed this often moves to the queue `dead`. */
  maxAttempts?: number | undefined;
  dead?: string | undefined;
}

export interface PushOptions extends CallOptions {
  /** The seconds until the job can be popped. */
  delay?: number | undefined;
}

export interface PopOptions extends CallOptions {
  /** The seconds to wait while the queue is empty. Default: 0. */
  wait?: number | undefined;
}

const DEFAULT_LEASE = 30;

/** A queue of jobs. Its first use creates it with its settings, and again after it was deleted. */
export class Queue {
  readonly #context: Context;
  readonly #settings: object;
  #lease: number | undefined;
  #isPrepared: boolean;

  /** @internal */
  constructor(
    context: Context,
    readonly name: string,
    { lease, maxAttempts, dead }: QueueOptions,
  ) {
    this.#context = context;
    if (lease !== undefined) checkDuration("lease", lease);
    this.#lease = lease;
    this.#settings = { lease, max_attempts: maxAttempts, dead };
    this.#isPrepared = (lease ?? maxAttempts ?? dead) === undefined;
  }

  async push(value: Value, options?: PushOptions): Promise<void> {
    const fields = { key: this.name, ...encode({ value }), delay: options?.delay };
    await this.#use(options, () => this.#context.transport.write("/queue/push", fields, options));
  }

  /** The next job, or undefined if there is none. Unlike `work`, this does not renew the lease. */
  async pop({ wait = 0, signal }: PopOptions = {}): Promise<Job | undefined> {
    const end = now() + wait;
    for (let left = wait; ; left = Math.max(end - now(), 0)) {
      const [job] = await this.#take(1, left, signal);
      try {
        if (job?.lease.isStale) await job.lease.refresh(signal);
        job?.lease.watch({ renew: false });
        return job;
      } catch (error) {
        // Somebody else has got the job while the response was on its way.
        if (!(error instanceof LeaseLost)) throw error;
      }
    }
  }

  /** The number of jobs that can be popped now. */
  async length(options?: CallOptions): Promise<number> {
    const { transport } = this.#context;
    try {
      return (
        await transport.read<{ length: number }>("/queue/length", { key: this.name }, options)
      ).length;
    } catch (error) {
      if (error instanceof QueueNotFound) return 0;
      throw error;
    }
  }

  /** Deletes the queue with all its jobs. */
  async delete(options?: CallOptions): Promise<void> {
    await this.#context.transport.write("/queue/delete", { key: this.name }, options);
  }

  /**
   * Calls the handler for each job, and renews the lease meanwhile. When the handler returns,
   * `job.tx` commits with the ack. If either fails, the job is tried again after a pause.
   *
   * Resolves after `signal` or `close()`, once the running jobs have finished. It outlasts any
   * outage, and rejects only if the cluster refuses the worker, as for a revoked API key.
   */
  work(handler: Handler, options: WorkOptions = {}): Promise<void> {
    return work(this.#context, (...request) => this.#take(...request), handler, options);
  }

  /**
   * Stores the settings, unless that has been done.
   * @internal
   */
  async prepare(options: CallOptions | undefined): Promise<void> {
    if (!this.#isPrepared) await this.create(options);
  }

  /** @internal */
  async create(options: CallOptions | undefined): Promise<void> {
    const fields = { key: this.name, ...this.#settings };
    await this.#context.transport.prepare("/queue/new", fields, options);
    this.#isPrepared = true;
  }

  async #take(count: number, wait: number, signal: AbortSignal | undefined): Promise<Job[]> {
    const { transport } = this.#context;
    const lease = (this.#lease ??= await this.#readLease(signal));
    const fields = { key: this.name, lease, count };
    type Body = JobBody & { items?: JobBody[] };
    try {
      const { body, sentAt } = await this.#use({ signal }, () =>
        waitInLine<Body>(transport, "/queue/pop", fields, wait, signal),
      );
      // Nodes before 0.4.0 send no `items` for a count of 1.
      const items = body.items ?? [body];
      return items.map((item) => new Job(transport, this.name, item, lease, sentAt));
    } catch (error) {
      if (error instanceof QueueEmpty) return [];
      throw error;
    }
  }

  /** Every pop names its lease, because one without may delete the job at once. */
  async #readLease(signal: AbortSignal | undefined): Promise<number> {
    type Page = { data: { key: string; lease?: number }[] };
    const query = { prefix: this.name, limit: 1 };
    const { data } = await this.#context.transport.read<Page>("/queue/list", query, { signal });
    return data.find(({ key }) => key === this.name)?.lease ?? DEFAULT_LEASE;
  }

  async #use<Result>(options: CallOptions | undefined, call: () => Promise<Result>) {
    await this.prepare(options);
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (!(error instanceof QueueNotFound)) throw error;
      }
      await this.create(options);
    }
  }
}
