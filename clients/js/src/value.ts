/** Text, or any bytes. What INSI returns is a string exactly if it is UTF-8. */
export type Value = string | Uint8Array;

/** A 64-bit integer. A number must be a safe integer. */
export type Amount = number | bigint;

/** A value that was read. */
export class Payload {
  constructor(readonly value: Value) {}

  /** The value as bytes, even if it is text. */
  get bytes(): Uint8Array {
    return bytesOf(this.value);
  }

  /** The value as text. Throws a TypeError if it is not UTF-8. */
  get text(): string {
    if (typeof this.value !== "string") throw new TypeError("the value is not UTF-8 text");
    return this.value;
  }
}

/** A key with its value. */
export class Entry extends Payload {
  constructor(
    readonly of: "values" | "cache",
    readonly key: string,
    value: Value,
    /** The index of the write that set the value. Only `get` of a value knows it. */
    readonly index?: number,
    /** The seconds that a cache entry has left. */
    readonly ttl?: number,
  ) {
    super(value);
  }
}

/** The response of `/get` and `/cache/get`. */
export interface EntryBody {
  data: string;
  encoding?: string;
  index?: number;
  ttl?: number;
}

export function entryOf(of: Entry["of"], key: string, body: EntryBody): Entry {
  return new Entry(of, key, decode(body.data, body.encoding), body.index, body.ttl);
}

export function bytesOf(value: Value): Uint8Array {
  return typeof value === "string" ? new TextEncoder().encode(value) : value;
}

/** Tells bytes from other objects, also if they come from another realm, as under Jest. */
export function isBytes(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && "BYTES_PER_ELEMENT" in value && value.BYTES_PER_ELEMENT === 1;
}

/** The fields of a request that carry values. They share one encoding. */
export function encode(fields: Record<string, Value>): Record<string, Value> {
  if (Object.values(fields).every((value) => typeof value === "string")) return fields;
  const encoded: Record<string, string> = { encoding: "base64" };
  for (const [name, value] of Object.entries(fields)) {
    const bytes = bytesOf(value);
    if (!isBytes(bytes)) throw new TypeError("a value must be a string or a Uint8Array");
    let binary = "";
    // A call takes only so many arguments.
    for (let at = 0; at < bytes.length; at += 8192) {
      binary += Reflect.apply(String.fromCharCode, null, bytes.subarray(at, at + 8192)) as string;
    }
    encoded[name] = btoa(binary);
  }
  return encoded;
}

export function decode(value: string, encoding: string | undefined): Value {
  if (encoding !== "base64") return value;
  const binary = atob(value);
  const bytes = new Uint8Array(binary.length);
  for (let at = 0; at < bytes.length; at++) bytes[at] = binary.charCodeAt(at);
  return bytes;
}

/** An amount as the digits that the server takes, since JSON numbers lose precision here. */
export function digits(amount: Amount): string {
  if (typeof amount !== "bigint" && !Number.isSafeInteger(amount)) {
    throw new RangeError(`an amount must be a bigint or a safe integer, not ${amount}`);
  }
  return String(amount);
}

/** The fields of a request that publishes bytes, or anything that JSON can hold. */
export function eventFields(topic: string, data: unknown): object {
  return { topic, ...(isBytes(data) ? encode({ data }) : { data }) };
}
