// The name by which the cluster knows a process, and keeps its suspects apart.

import { randomName } from "../net/slots.js";
import { process } from "../runtime.js";

const SUFFIX_CHARACTERS = 8;
const LONGEST_LABEL = 128 - 1 - SUFFIX_CHARACTERS;

function hostAndProcess(): string {
  let host = "unknown";
  try {
    host = process?.getBuiltinModule?.("os").hostname() ?? host;
  } catch {
    // Deno needs a permission for the host name. The suffix alone makes the name unique.
  }
  return `${host.replace(/[^ -~]/g, "?").slice(0, 64)}:${process?.pid ?? 0}`;
}

/** Node.js gives all its threads, and so all copies of this module, the same `timeOrigin`. */
function suffixOfProcess(): string {
  const microseconds = process?.pid ? Math.round(performance.timeOrigin * 1000) : 0;
  return (microseconds ? microseconds.toString(36) : randomName()).slice(-SUFFIX_CHARACTERS);
}

let suffix: string | undefined;

/** All workers of a process share the name, because one job can kill them all. */
export function consumerName(label = hostAndProcess()): string {
  const size = typeof label === "string" ? new TextEncoder().encode(label).length : 0;
  if (size === 0 || size > LONGEST_LABEL) {
    throw new RangeError(`consumer must be a string of 1 to ${LONGEST_LABEL} bytes`);
  }
  return `${label}:${(suffix ??= suffixOfProcess())}`;
}
