// The name by which the cluster knows a worker, and hands it one suspect at a time.

import { randomName } from "./transport.js";

const RANDOM_CHARACTERS = 8;
const LONGEST_LABEL = 128 - 1 - RANDOM_CHARACTERS;

/** Browsers have none. */
const { process } = globalThis as {
  process?: { pid?: number; getBuiltinModule?(name: "os"): { hostname(): string } | undefined };
};

function hostAndProcess(): string {
  let host = "unknown";
  try {
    host = process?.getBuiltinModule?.("os")?.hostname() ?? host;
  } catch {
    // Deno needs a permission for it. The random part alone makes the name unique.
  }
  return `${host.replace(/[^ -~]/g, "?").slice(0, 64)}:${process?.pid ?? 0}`;
}

/** A name that no other worker has. */
export function consumerName(label: string = hostAndProcess()): string {
  const size = typeof label === "string" ? new TextEncoder().encode(label).length : 0;
  if (size === 0 || size > LONGEST_LABEL) {
    throw new RangeError(`consumer must be a string of 1 to ${LONGEST_LABEL} bytes`);
  }
  return `${label}:${randomName().slice(0, RANDOM_CHARACTERS)}`;
}
