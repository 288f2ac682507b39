// Whether a program knows that it has lost a lock or a job.

/**
 * Calls `note` whenever somebody reads that the signal has aborted. Listeners do not count, because
 * a `fetch` that has long ended leaves one behind.
 */
export function onAbortSeen(signal: AbortSignal, note: () => void): void {
  function isAborted(): boolean {
    const aborted = Reflect.get(Object.getPrototypeOf(signal) as AbortSignal, "aborted", signal);
    if (aborted) note();
    return aborted;
  }
  function throwIfAborted(): void {
    if (isAborted()) throw signal.reason;
  }
  Object.defineProperties(signal, {
    aborted: { get: isAborted, configurable: true },
    throwIfAborted: { value: throwIfAborted, configurable: true, writable: true },
  });
}

/** The `fetch` of Node.js listens until its request is collected, which may be long after its end. */
const isFetchCalling = () => new Error().stack?.includes("undici") ?? false;

/** Returns a function that tells whether the program has a listener that it added from now on. */
export function watchListeners(signal: AbortSignal): () => boolean {
  const listeners = new Set<unknown>();
  const add = signal.addEventListener.bind(signal);
  const remove = signal.removeEventListener.bind(signal);
  function addEventListener(...args: Parameters<typeof add>): void {
    if (!isFetchCalling()) listeners.add(args[1]);
    add(...args);
  }
  function removeEventListener(...args: Parameters<typeof remove>): void {
    listeners.delete(args[1]);
    remove(...args);
  }
  Object.defineProperties(signal, {
    addEventListener: { value: addEventListener, configurable: true, writable: true },
    removeEventListener: { value: removeEventListener, configurable: true, writable: true },
  });
  return () => listeners.size > 0 || Boolean(signal.onabort);
}
