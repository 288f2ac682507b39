// The requests that send signals.

import { jobValue, type JobValue } from "./data.js";
import { checkHeaders } from "../headers.js";
import { toJson } from "../json.js";
import { CANCEL, checkName } from "./journal.js";
import type { JobHeaders } from "../net/tracer.js";
import { encode } from "../value.js";

export interface SignalOptions {
  /** The job takes only one signal with the same name and `unique`, such as a webhook's event id. */
  unique?: string | undefined;
}

export interface TxSignalOptions extends SignalOptions {
  /** If there is no such job, the other calls commit without the signal. */
  optional?: boolean | undefined;
}

export interface StartOptions {
  /**
   * If no job holds the order key, the signal pushes one with this value. Either way, it is read
   * exactly once: a job that would end without it begins again.
   */
  start?: JobValue | undefined;
  /** The job that `start` pushes gets these three. */
  priority?: number | undefined;
  fairKey?: string | undefined;
  headers?: JobHeaders | Headers | undefined;
}

/** The arguments of a signal from its data on. */
export type SignalArguments<Options> = [data?: unknown, options?: Options | undefined];

const OPTIONS = ["unique", "optional", "start", "priority", "fairKey", "headers", "signal"];

/** Without `unique`, a repeated signal would count twice. Without `start`, it gets NotFound. */
const looksLikeOptions = (data: object) =>
  Object.hasOwn(data, "unique") && Object.keys(data).every((name) => OPTIONS.includes(name));

/**
 * The fields of `/queue/signal`, without its receiver. Only data that is left out means `true`,
 * because a failed lookup must not pass for an approval.
 */
export function signalFields(signal: string, rest: SignalArguments<TxSignalOptions>): object {
  checkName("a signal", signal, { mayBeOwn: true });
  const value = rest.length === 0 ? "true" : toJson(rest[0] ?? null);
  if (value === "null") throw new TypeError("the data of a signal must not be null or undefined");
  if (rest.length === 1 && looksLikeOptions(rest[0] as object)) {
    throw new TypeError(
      "a signal has { unique } as its data; pass the data first, such as true, and then the options",
    );
  }
  return { signal, value, unique: rest[1]?.unique, optional: rest[1]?.optional };
}

/** An empty key would select all jobs. */
export function checkOrderKey(orderKey: string): string {
  if (!orderKey) throw new RangeError("orderKey must have 1 to 480 bytes");
  return orderKey;
}

/** The fields by which a signal finds or starts its job. */
export function receiverFields(orderKey: string, options: StartOptions | undefined): object {
  const { start, priority, fairKey, headers } = options ?? {};
  const value = start !== undefined && encode({ start: jobValue(start) });
  const job = { ...value, priority, fair_key: fairKey, headers: checkHeaders(headers) };
  return { order_key: checkOrderKey(orderKey), ...job };
}

/** Its time shows whether a cancel has come before the end of a sleep. */
export const cancelFields = () => ({
  ...signalFields(CANCEL, [Date.now(), { unique: "once" }]),
  remove_unstarted: true,
});
