// If a block with `using` throws, and its cleanup does too, JavaScript throws a SuppressedError.
// That has both errors, but its own text names neither.

import { tagOf } from "./options.js";

/** It may come from another realm, or from a compiler's stand-in for the class. */
const isSuppressed = (error: unknown): error is { error: unknown; suppressed: unknown } =>
  tagOf(error) === "Error" && (error as Error).name === "SuppressedError";

/** The errors in a SuppressedError, in the order in which they were thrown, or else the error. */
export function errorsIn(error: unknown): unknown[] {
  const [errors, open, seen] = [[] as unknown[], [error], new Set()];
  // A stack of cleanups can nest thousands, and a program can make a cycle.
  while (open.length > 0) {
    const next = open.pop();
    if (!isSuppressed(next)) errors.push(next);
    else if (!seen.has(next)) open.push(next.error, next.suppressed);
    seen.add(next);
  }
  return errors;
}

/** Like `instanceof`, but it also looks inside a SuppressedError. */
export const hasError = (error: unknown, Class: abstract new (...args: never[]) => Error) =>
  errorsIn(error).some((one) => one instanceof Class);
