// Shows from /proc whether another Socket.IO server on this machine has ended. Only Linux has that.

/// <reference types="node" />

import { readFileSync, readlinkSync } from "node:fs";
import { hostname } from "node:os";

export interface ProcessId {
  /** Where the pid has its meaning: the host, its boot, and the pid namespace. */
  space: string;
  pid: number;
  /** The clock ticks from the boot to its start. They tell apart the processes with one pid. */
  start: string;
}

/** Fields 1, 3 and 22 of proc_pid_stat(5). Field 2 is a name, which may have any character. */
function statOf(pid: number | "self") {
  const text = readFileSync(`/proc/${pid}/stat`, "latin1");
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  return { pid: parseInt(text), isZombie: fields[0] === "Z", start: fields[19] ?? "" };
}

export function ownProcess(): ProcessId | undefined {
  if ("Deno" in globalThis) return undefined; // It would ask its user for permission.
  try {
    const { pid, start } = statOf("self");
    const boot = readFileSync("/proc/sys/kernel/random/boot_id", "latin1").trim();
    const space = `${hostname()} ${boot} ${readlinkSync("/proc/self/ns/pid")}`;
    // /proc may belong to another pid namespace.
    return boot && pid === process.pid ? { space, pid, start } : undefined;
  } catch {
    return undefined;
  }
}

export function stateOf(
  other: ProcessId | undefined,
  own: ProcessId | undefined,
): "running" | "ended" | "unknown" {
  if (!own || other?.space !== own.space) return "unknown";
  if (!Number.isInteger(other.pid) || other.pid <= 0) return "unknown";
  try {
    // Signal 0 only checks the pid. Unlike /proc, it does not hide the processes of other users.
    process.kill(other.pid, 0);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ESRCH") return "ended";
  }
  try {
    const { isZombie, start } = statOf(other.pid);
    return isZombie || start !== other.start ? "ended" : "running";
  } catch {
    return "unknown";
  }
}
