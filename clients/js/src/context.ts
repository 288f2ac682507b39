import { Closed } from "./errors.js";
import type { Settings } from "./settings.js";
import { Scope } from "./time.js";
import { Transport } from "./transport.js";

/** What the parts of one client share: its transport, and the order in which they end. */
export class Context {
  readonly transport: Transport;
  /** The functions that release the locks and registrations which the client holds. */
  readonly held = new Set<() => Promise<void>>();
  readonly #settings: Settings;
  readonly #tasks = new Set<Promise<void>>();
  readonly #closing = new AbortController();
  readonly #releasing = new AbortController();
  readonly #closed = new AbortController();
  #done: Promise<void> | undefined;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.transport = new Transport(settings, this.#closed.signal);
  }

  /** Ends the waits for locks, which must not be granted what `close` releases. */
  get releasing(): AbortSignal {
    return this.#releasing.signal;
  }

  /** Passes on an error that no caller waits for. A faulty handler must not end the work. */
  readonly report = (error: unknown, onError = this.#settings.onError): void => {
    try {
      onError(error);
    } catch (fault) {
      console.error("insi: onError failed:", fault);
    }
  };

  /** Runs a task that is told to stop by the signal or by `close`, which then waits for it. */
  async run(signal: AbortSignal | undefined, task: (stop: AbortSignal) => Promise<void>) {
    this.#closed.signal.throwIfAborted();
    const scope = new Scope(signal, this.#closing.signal);
    const running = task(scope.signal);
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
    await Promise.all([...this.held].map((release) => release().catch(this.report)));
    this.#closed.abort(reason);
    await this.#settings.disconnect?.();
  }
}
