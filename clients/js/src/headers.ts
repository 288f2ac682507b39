// The headers of a push or a publish: the caller's own, and the context of a trace beside them.

import { BadRequest, NoSuchCall, PayloadTooLarge, QuotaExceeded } from "./errors.js";
import { StorageFull, UpgradePending } from "./errors.js";
import { tagOf } from "./options.js";
import type { JobHeaders, Span } from "./tracer.js";
import type { CallOptions, Transport } from "./transport.js";

export const HEADERS_LEVEL = 8;

const MOST_HEADERS = 32;
const LONGEST_NAME = 128;
const MOST_BYTES = 8192;

/** Nothing was written, and the write may succeed without the context of a trace. */
const MAY_BE_DUE_TO_CONTEXT = [
  BadRequest,
  PayloadTooLarge,
  QuotaExceeded,
  StorageFull,
  UpgradePending,
];

type Header = [name: string, value: string];

/** Encoding is slow, and most headers are ASCII. */
const bytesOf = (text: string) =>
  (/^[ -~]*$/.test(text) ? text : new TextEncoder().encode(text)).length;

function fit(headers: Header[]): boolean {
  let total = 0;
  for (const [name, value] of headers) {
    if (!name || bytesOf(name) > LONGEST_NAME) return false;
    total += bytesOf(name) + bytesOf(value);
  }
  return headers.length <= MOST_HEADERS && total <= MOST_BYTES;
}

/** A copy, or undefined if there are none. JSON would drop a Map or an undefined value unseen. */
export function checkHeaders(given: JobHeaders | undefined): JobHeaders | undefined {
  if (given === undefined) return undefined;
  const headers = Object.entries(given);
  if (tagOf(given) !== "Object" || headers.some(([, value]) => typeof value !== "string")) {
    throw new TypeError("headers must be a plain object whose values are strings");
  }
  if (!fit(headers)) {
    throw new RangeError(
      `headers must have at most ${MOST_HEADERS} names of 1 to ${LONGEST_NAME} bytes, ` +
        `and at most ${MOST_BYTES} bytes with their values`,
    );
  }
  return headers.length > 0 ? Object.fromEntries(headers) : undefined;
}

/** The fields with as much of the span's context as fits. Undefined if that adds nothing. */
export async function withContext(
  transport: Transport,
  fields: { headers?: JobHeaders | undefined },
  span: Span,
  options: CallOptions | undefined,
): Promise<object | undefined> {
  const own = fields.headers ?? {};
  const headers = Object.entries(own);
  const { length } = headers;
  for (const header of Object.entries(span.context())) {
    if (!Object.hasOwn(own, header[0]) && fit([...headers, header])) headers.push(header);
  }
  const isSupported = (error: unknown) => {
    if (error instanceof NoSuchCall) return false;
    throw error;
  };
  return headers.length > length &&
    (await transport.supports(HEADERS_LEVEL, options).catch(isSupported))
    ? { ...fields, headers: Object.fromEntries(headers) }
    : undefined;
}

/** The result of a write with the context of a trace, or else that of the same write without it. */
export function orWithoutContext<Result>(
  traced: Promise<Result>,
  plain: () => Promise<Result>,
): Promise<Result> {
  return traced.catch((error: unknown) => {
    if (MAY_BE_DUE_TO_CONTEXT.some((Class) => error instanceof Class)) return plain();
    throw error;
  });
}
