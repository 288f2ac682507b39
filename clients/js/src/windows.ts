// Two rate limits on one key would share a count, so neither would hold.

const KEYS = 1000;
const WINDOWS_A_KEY = 8;

/** The windows of a client's last keys. */
export class Windows {
  readonly #byKey = new Map<string, { limit: number; per: number }[]>();

  /**
   * Refuses a return to an earlier window. A change of only `limit` or `per` is no other one. The
   * refused window counts as the present one, so a plan that changes back fails only once.
   */
  check(call: string, key: string, limit: number, per: number): void {
    const name = `${call} ${key}`;
    const earlier = this.#byKey.get(name) ?? [];
    const last = earlier.pop();
    const isOther = last !== undefined && limit !== last.limit && per !== last.per;
    if (isOther) earlier.push(last);
    this.#byKey.delete(name); // The order of the map is that of the last uses.
    this.#byKey.set(name, [...earlier, { limit, per }].slice(-WINDOWS_A_KEY));
    if (this.#byKey.size > KEYS) this.#byKey.delete(this.#byKey.keys().next().value as string);
    if (isOther && earlier.some((one) => one.limit === limit && one.per === per)) {
      throw new RangeError(`two rate limits share the key '${key}'; give each its own key`);
    }
  }
}
