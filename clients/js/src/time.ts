// Clocks, pauses and cancellation. All durations are seconds.

/** A `Temporal.Duration`. This type needs no declarations of Temporal, which some runtimes lack. */
export interface Duration {
  readonly [Symbol.toStringTag]: "Temporal.Duration";
  readonly years: number;
  readonly months: number;
  readonly weeks: number;
  total(unit: "seconds"): number;
}

/** A number of seconds, or a `Temporal.Duration` without weeks, months or years. */
export type Seconds = number | Duration;

/** Options whose durations `pickOptions` has turned into numbers. */
export type InSeconds<Options> = { [Name in keyof Options]: Exclude<Options[Name], Duration> };

/** A monotonic clock. */
export const now = (): number => performance.now() / 1000;

/** A timer of more seconds would fire at once. */
export const LONGEST_TIMER = 2 ** 31 / 1000 - 1;

/** The server's limit for `delay`. */
export const LONGEST_DELAY = 30 * 86400;

/** Lets the program exit before the timer fires. Browsers lack this, and do not need it. */
export const unref = (timer: unknown): void => (timer as { unref?(): void }).unref?.();

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

function dispatch(this: AbortSignal): void {
  // A stream ends without an error, so this read must tell a job that its handler was cut short.
  if (!this.aborted) return;
  for (const listener of listeners.get(this) ?? []) listener();
}

/**
 * Calls `listener` when the signal aborts, or at once if it has. Returns a function that cancels
 * this. All calls share one event listener, because Node warns of a leak from the eleventh on.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const waiting = listeners.get(signal) ?? new Set();
  if (signal.aborted) {
    listener();
  } else {
    if (waiting.size === 0) signal.addEventListener("abort", dispatch);
    listeners.set(signal, waiting.add(listener));
  }
  return () => {
    if (waiting.delete(listener) && waiting.size === 0) {
      signal.removeEventListener("abort", dispatch);
    }
  };
}

/**
 * An AbortController that also aborts with its parents, until it is detached. AbortSignal.any
 * cannot be detached, so a parent that lives on keeps each such signal that has a listener.
 */
export class Scope extends AbortController {
  readonly #links: (() => void)[] = [];

  constructor(...parents: (AbortSignal | undefined)[]) {
    super();
    for (const parent of parents) {
      if (parent) this.#links.push(onAbort(parent, () => this.abort(parent.reason)));
    }
    if (this.signal.aborted) this.detach();
  }

  override abort(reason?: unknown): void {
    this.detach();
    super.abort(reason);
  }

  detach(): void {
    for (const unlink of this.#links.splice(0)) unlink();
  }
}

/** Waits for work that others share, so a signal ends only this wait. */
export async function unlessAborted(
  work: Promise<unknown>,
  signals: readonly (AbortSignal | undefined)[],
): Promise<void> {
  const scope = new Scope(...signals);
  await new Promise((resolve, reject) => {
    onAbort(scope.signal, () => reject(scope.signal.reason as Error));
    work.then(resolve, reject);
  }).finally(() => scope.detach());
}

/** Resolves to true after the time, or to false as soon as the signal aborts. */
export function sleep(seconds: number, signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(
      () => {
        unlink();
        resolve(true);
      },
      Math.max(seconds * 1000, 0),
    );
    const unlink = onAbort(signal, () => {
      clearTimeout(timer);
      resolve(false);
    });
  });
}

/** A pause that doubles with each failure from `first` up to `longest`, less up to a half. */
export function backoff(failures: number, first = 0.025, longest = 1): number {
  return Math.min(first * 2 ** (failures - 1), longest) * (1 - Math.random() / 2);
}

/** Refuses a duration that would make a loop spin. */
export function checkDuration(name: string, seconds: number): void {
  if (!(seconds >= 0.001 && Number.isFinite(seconds))) {
    throw new RangeError(`${name} must be a number of seconds, at least 0.001`);
  }
}
