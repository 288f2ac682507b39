import type { Lock } from "./lock.js";
import { encode, type Value } from "./value.js";

/**
 * The write happens only if all of these hold. Otherwise it throws Conflict, or LockLost. None can
 * be undefined or null, so that a failed lookup does not drop its condition.
 */
export interface Conditions {
  /** The key exists; with `false`, it does not. */
  exists?: boolean;
  /** The key has this value. */
  oldValue?: Value;
  /** The key was last written at this index. */
  index?: number;
  /** This lock is still held. With the lock's key, also pass its `fence`. */
  lock?: Pick<Lock, "key" | "fence"> | string;
  fence?: number;
}

/** A cache entry has no index. */
export type CacheConditions = Omit<Conditions, "index">;

/** The names of both, for signatures. */
export const CACHE_CONDITIONS = "exists, oldValue, lock, fence";
export const CONDITIONS = `index, ${CACHE_CONDITIONS}`;

/** The fields for values and conditions. `oldValue` shares the encoding of the values. */
export function conditional(values: Record<string, Value>, conditions: Conditions): object {
  const { exists, oldValue, index, lock, fence } = conditions;
  const held =
    typeof lock === "object" ? { lock: lock.key, fence: fence ?? lock.fence } : { lock, fence };
  if (typeof lock === "object" && !held.lock) throw new TypeError("lock must be a lock or its key");
  const encoded = encode(oldValue === undefined ? values : { ...values, old_value: oldValue });
  // V8 is many times slower to add properties to an object that begins with a spread.
  return { exists, index, ...held, ...encoded };
}
