import { onAbort } from "./time.js";

/** Bounds the requests that are in flight, and so the connections. The others wait in order. */
export class Semaphore {
  readonly #waiting = new Set<() => void>();
  /** A new iterator would have to skip all deleted entries. This one also sees later ones. */
  readonly #order = this.#waiting.values();
  #free: number;

  constructor(width: number) {
    this.#free = width;
  }

  /** Takes a place, unless all are taken. */
  tryEnter(): boolean {
    if (this.#free === 0) return false;
    this.#free--;
    return true;
  }

  /** Takes the next place that becomes free, or rejects with the signal's reason. */
  wait(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const admit = () => {
        unlink();
        resolve();
      };
      this.#waiting.add(admit);
      const unlink = onAbort(signal, () => {
        this.#waiting.delete(admit);
        reject(signal.reason as Error);
      });
    });
  }

  leave(): void {
    const admit = this.#waiting.size > 0 && this.#order.next().value;
    if (admit && this.#waiting.delete(admit)) admit();
    else this.#free++;
  }
}
