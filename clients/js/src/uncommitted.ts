// Notices the transactions of `db.tx()` that have calls, and that nobody commits. A program may
// drop one on purpose, so that is only a warning.

import { warnOnce } from "./options.js";
import { process } from "./runtime.js";

/** The first call of a transaction. It must not refer to that, or nothing would collect it. */
interface FirstCall {
  method: string;
  label: string;
}

const firstCalls = new WeakMap<object, FirstCall>();
const open = new Set<FirstCall>();
let collector: FinalizationRegistry<FirstCall> | undefined;

function warn(call: FirstCall): void {
  open.delete(call);
  warnOnce(
    `a transaction that begins with ${call.method} was never committed, and has written nothing;`,
    `end db.tx().${call.label} with commit() or discard()`,
  );
}

export function watchCommit(tx: object, call: FirstCall): void {
  if (!collector) {
    collector = new FinalizationRegistry(warn);
    process?.once?.("exit", (status) => {
      if (status === 0) open.forEach(warn);
    });
  }
  firstCalls.set(tx, call);
  open.add(call);
  collector.register(tx, call, tx);
}

/** Returns whether the transaction was open. */
export function endWatch(tx: object): boolean {
  const call = firstCalls.get(tx);
  if (!call) return false;
  collector?.unregister(tx);
  return open.delete(call);
}
