import { onAbort } from "../time.js";

/** Bounds the requests that are in flight, and so the connections. The others wait in order. */
export class Semaphore {
  readonly #waiting = new Set<(stop?: AbortSignal) => void>();
  /** A new iterator would have to skip all deleted entries. This one also sees later ones. */
  readonly #order = this.#waiting.values();
  readonly #closed: AbortSignal | undefined;
  #free: number;

  /** `closed` ends all waits. One listener does that, because one for each would slow a burst. */
  constructor(width: number, closed?: AbortSignal) {
    this.#free = width;
    this.#closed = closed;
    if (closed) onAbort(closed, () => this.#waiting.forEach((end) => end(closed)));
  }

  /** Takes a place, unless all are taken. */
  tryEnter(): boolean {
    if (this.#free === 0) return false;
    this.#free--;
    return true;
  }

  /** Takes the next place that becomes free, or rejects with the reason of either signal. */
  async wait(signal: AbortSignal | undefined): Promise<void> {
    this.#closed?.throwIfAborted();
    signal?.throwIfAborted();
    // The `await` lets a write that leaves return its slot before the next one needs it.
    await new Promise<void>((resolve, reject) => {
      const end = (stop?: AbortSignal) => {
        this.#waiting.delete(end);
        unlink?.();
        if (stop) reject(stop.reason as Error);
        else resolve();
      };
      this.#waiting.add(end);
      const unlink = signal && onAbort(signal, () => end(signal));
    });
  }

  leave(): void {
    if (this.#waiting.size > 0) this.#order.next().value?.();
    else this.#free++;
  }
}
