/**
 * The requests in flight of the commits that hold one job. Each extends the lease by the length that
 * it was first sent with, because a retry must have the same body. So it can undo a longer extension.
 */
export class Extensions {
  readonly #lengths = new Map<Promise<unknown>, number>();
  #shortestEnded = Infinity;

  add(request: Promise<unknown>, length: number): void {
    this.#lengths.set(request, length);
    const remove = () => {
      this.#shortestEnded = Math.min(this.#shortestEnded, length);
      this.#lengths.delete(request);
    };
    request.then(remove, remove);
  }

  /** A renewal begins, which the requests that have ended cannot undo. */
  forgetEnded(): void {
    this.#shortestEnded = Infinity;
  }

  /** The shortest length in flight at any time since `forgetEnded`. */
  get shortest(): number {
    return [...this.#lengths.values()].reduce((a, b) => Math.min(a, b), this.#shortestEnded);
  }

  /** Waits for those so far that are shorter than `ttl`. */
  joinShorter(ttl: number): Promise<unknown> {
    const shorter = [...this.#lengths].filter(([, length]) => length < ttl);
    return Promise.allSettled(shorter.map(([request]) => request));
  }
}
