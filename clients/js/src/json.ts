// A program's data as JSON: events, signals, the results of steps, and jobs. All three libraries
// read the same texts.

import { tagOf } from "./options.js";
import { isBytes, isIterator, Payload } from "./value.js";

/** TypeScript has no types for the source text of JSON yet. */
const { parse, rawJSON } = JSON as unknown as {
  parse: (
    text: string,
    reviver: (key: string, value: unknown, context: { source: string }) => unknown,
  ) => unknown;
  rawJSON: (text: string) => unknown;
};

/** JSON would turn values of these types into `{}`. */
const OPAQUE = ["Map", "Set", "Promise", "ArrayBuffer"];

/** Deeper data may have a cycle. */
const DEEPEST_PLAIN = 64;

const isUnsafe = (value: unknown): value is number =>
  typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER;

function refuse(what: string): never {
  throw new TypeError(`JSON cannot hold ${what}`);
}

const refuseType = (type: string) => refuse(`this type: ${type}`);

/** The name of an object's type, if JSON drops its content, as with a Response or an Error. */
function lossyType(value: object): string | undefined {
  if (tagOf(value) === "Error") return "Error"; // JSON keeps its `code`, but not its message.
  const type = (value.constructor as { name?: string } | undefined)?.name;
  if (type === "Object" || Array.isArray(value)) return undefined;
  return Object.keys(value).length === 0 ? type : undefined;
}

const privateGetters = new WeakMap<object, string[]>();

/** The getters of a class that read a #private field. JSON drops both. */
function privateGettersOf(prototype: object | null): string[] {
  if (!prototype || prototype === Object.prototype) return [];
  const names = privateGetters.get(prototype) ?? [
    ...Object.entries(Object.getOwnPropertyDescriptors(prototype))
      .filter(([, member]: [string, { get?: () => unknown }]) =>
        /this\.#/.test(member.get?.toString() ?? ""),
      )
      .map(([name]) => name),
    ...privateGettersOf(Object.getPrototypeOf(prototype) as object | null),
  ];
  privateGetters.set(prototype, names);
  return names;
}

const NOT_PLAIN = Symbol();

/**
 * The data, if JSON.stringify and JSON.parse surely keep all of it, or else NOT_PLAIN. They are four
 * to twenty times faster without a replacer or reviver. A program's data is copied, because a getter
 * or a Proxy may give JSON.stringify another value than it gives this check.
 */
function plain(data: unknown, copies: boolean, depth = 0): unknown {
  if (typeof data === "number") return Math.abs(data) <= Number.MAX_SAFE_INTEGER ? data : NOT_PLAIN;
  if (typeof data === "bigint" || typeof data === "function") return NOT_PLAIN;
  if (typeof data !== "object" || data === null) return data;
  if (depth > DEEPEST_PLAIN || (data as { toJSON?: unknown }).toJSON) return NOT_PLAIN;
  const prototype: unknown = Object.getPrototypeOf(data);
  if (Array.isArray(data) && prototype === Array.prototype) {
    const items: unknown[] = copies ? data.slice() : data;
    for (let i = 0; i < items.length; i++) {
      const item = plain(items[i], copies, depth + 1);
      if (item === NOT_PLAIN) return NOT_PLAIN;
      if (copies && typeof item === "object") items[i] = item;
    }
    return items;
  }
  if (prototype !== Object.prototype) return NOT_PLAIN;
  const members = (copies ? { ...data } : data) as Record<string, unknown>;
  for (const name in members) {
    const member = plain(members[name], copies, depth + 1);
    if (member === NOT_PLAIN) return NOT_PLAIN;
    if (copies && typeof member === "object" && Object.hasOwn(members, name))
      members[name] = member;
  }
  return members;
}

/**
 * Unlike JSON.stringify, this throws a TypeError for data that would lose its content, and takes a
 * bigint. If JSON would empty an object, such as a Response, or drop the getter of a #private
 * field, `replaceLost` may return a substitute.
 */
export function toJson(
  data: unknown,
  replaceLost: (type: string, value: object) => unknown = refuseType,
): string {
  function replace(this: Record<string, unknown>, key: string, value: unknown): unknown {
    if (typeof value === "bigint") return rawJSON(String(value));
    if (typeof value === "number" && !Number.isFinite(value)) refuse(String(value));
    // Readers take mere digits for an exact integer.
    if (isUnsafe(value)) return rawJSON(value.toExponential());
    if (value === null && tagOf(this[key]) === "Date") refuse("an invalid Date");
    if (value === null || typeof value !== "object") return value;
    if (isBytes(this[key])) refuseType("Uint8Array"); // A Buffer's toJSON has already run.
    if (ArrayBuffer.isView(value) || isIterator(value) || OPAQUE.includes(tagOf(value))) {
      refuseType(tagOf(value));
    }
    if (value instanceof Payload && typeof value.value === "string") {
      return Object.assign({ text: value.value }, value); // JSON leaves getters out.
    }
    const type = lossyType(value);
    if (type) return replaceLost(type, value);
    const getters = privateGettersOf(Object.getPrototypeOf(value) as object | null);
    if (getters.length === 0 || value instanceof Payload) return value;
    const lose = (name: string) =>
      replaceLost(`${value.constructor.name}, whose '${name}' reads a #private field`, value);
    return { ...value, ...Object.fromEntries(getters.map((name) => [name, lose(name)])) };
  }
  const copy = plain(data, true);
  const text = copy === NOT_PLAIN ? JSON.stringify(data, replace) : JSON.stringify(copy);
  return text || refuseType(tagOf(data)); // It is undefined for a function, for example.
}

/** `read` gets the text of each number that is too large to be exact. */
function parseLarge(text: string, read: (source: string) => unknown): unknown {
  const data: unknown = JSON.parse(text);
  if (plain(data, false) !== NOT_PLAIN) return data;
  return parse(text, (_, value, { source }) => (isUnsafe(value) ? read(source) : value));
}

/** Unlike JSON.parse, this returns a bigint for an integer that a number would round. */
export function fromJson(text: string): unknown {
  return parseLarge(text, (source) => (/^-?\d+$/.test(source) ? BigInt(source) : Number(source)));
}

/** A copy of the data for a field of a request. JSON.stringify writes it as `toJson` would. */
export function jsonField(data: unknown): unknown {
  if (typeof data === "string") return data;
  return parseLarge(toJson(data), rawJSON);
}
