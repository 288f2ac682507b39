import { Closed } from "./errors.js";
import { OrderedWrites } from "./net/ordered.js";
import type { Settings } from "./settings.js";
import { Scope, sleep } from "./time.js";
import { inBackground } from "./net/tracer.js";
import { Transport } from "./net/transport.js";
import { Windows } from "./windows.js";

/** The seconds for which an ending client or worker waits for a grant that may be on its way. */
const GRACE = 1;

/** What the parts of one client share: its transport, and the order in which they end. */
export class Context {
  readonly transport: Transport;
  readonly publishes: OrderedWrites;
  readonly pushes: OrderedWrites;
  /** The functions that release the locks and registrations which the client holds. */
  readonly held = new Set<() => Promise<unknown>>();
  /** For the key of each running schedule, the signal that stops it. */
  readonly schedules = new Map<string, AbortSignal>();
  readonly windows = new Windows();
  readonly #settings: Settings;
  readonly #tasks = new Set<Promise<void>>();
  readonly #graces = new Set<Promise<unknown>>();
  readonly #closing = new AbortController();
  readonly #releasing = new AbortController();
  readonly #leaving = new AbortController();
  readonly #closed = new AbortController();
  #done: Promise<void> | undefined;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.transport = new Transport(settings, this.#closed.signal, this.report.bind(this));
    this.publishes = new OrderedWrites(this.transport, "/events");
    this.pushes = new OrderedWrites(this.transport, "/queue/push");
  }

  /** Stops workers and schedules. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Cancels the waits for locks and jobs. */
  get releasing(): AbortSignal {
    return this.#releasing.signal;
  }

  /** Ends their requests, which must not be granted what `close` releases. */
  get leaving(): AbortSignal {
    return this.#leaving.signal;
  }

  /** Passes on an error that no caller waits for. A faulty handler must not end the work. */
  report(
    error: unknown,
    source: string,
    onError: (error: unknown, source: string) => unknown = this.#settings.onError,
  ): void {
    new Promise((resolve) => resolve(onError(error, source))).catch((fault: unknown) => {
      console.error("insi: %s:", source, error, "\nonError failed:", fault);
    });
  }

  /** Gives back a lock or jobs that nobody waits for any more, if they are granted. */
  abandon<Grant>(source: string, grant: Promise<Grant>, giveBack: (grant: Grant) => unknown): void {
    const settled = new AbortController();
    let giving: Promise<unknown> | undefined;
    const onGrant = (granted: Grant) => {
      giving = Promise.resolve(giveBack(granted)).catch((error: unknown) => {
        this.report(error, source);
      });
    };
    void grant.then(onGrant, () => undefined).then(() => settled.abort());
    const grace = sleep(GRACE, settled.signal).then(() => giving);
    this.#graces.add(grace);
    void grace.then(() => this.#graces.delete(grace));
  }

  /** Resolves when the grants that were on their way at `abandon` have been given back. */
  async givenBack(): Promise<void> {
    await Promise.all(this.#graces);
  }

  /** Runs a task that is told to stop by the signal or by `close`, which then waits for it. */
  async run(signal: AbortSignal | undefined, task: (stop: AbortSignal) => Promise<void>) {
    this.#closed.signal.throwIfAborted();
    const scope = new Scope(signal, this.#closing.signal);
    const running = inBackground(this.transport.tracer, () => task(scope.signal));
    this.#tasks.add(running);
    try {
      await running;
    } finally {
      this.#tasks.delete(running);
      scope.detach();
    }
  }

  close(): Promise<void> {
    return (this.#done ??= this.#close());
  }

  async #close(): Promise<void> {
    const reason = new Closed("the client is closed");
    this.#closing.abort(reason);
    // Running jobs may still need their locks, their mirrors and the transport.
    await Promise.allSettled(this.#tasks);
    this.#releasing.abort(reason);
    await this.givenBack();
    this.#leaving.abort(reason);
    const report = (error: unknown) => this.report(error, "close");
    await Promise.all([...this.held].map((release) => release().catch(report)));
    this.#closed.abort(reason);
  }
}
