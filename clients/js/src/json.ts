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

/**
 * Whether JSON.stringify and JSON.parse surely keep all of this data. They are four to twenty times
 * faster without a replacer or reviver. Data that was just parsed needs no search for getters.
 */
function isPlain(data: unknown, isParsed = false, depth = 0): boolean {
  if (typeof data === "number") return Math.abs(data) <= Number.MAX_SAFE_INTEGER;
  if (typeof data !== "object") return typeof data !== "bigint" && typeof data !== "function";
  if (data === null) return true;
  const members = data as Record<string, unknown>;
  if (depth > DEEPEST_PLAIN || members.toJSON !== undefined) return false;
  if (Array.isArray(data)) return data.every((item) => isPlain(item, isParsed, depth + 1));
  if (Object.getPrototypeOf(data) !== Object.prototype) return false;
  for (const name in members) {
    // A getter may give JSON.stringify another value than it gives this check.
    if (!isParsed && Object.getOwnPropertyDescriptor(members, name)?.get) return false;
    if (!isPlain(members[name], isParsed, depth + 1)) return false;
  }
  return true;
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
    if (isBytes(value) || isIterator(value) || OPAQUE.includes(tagOf(value))) {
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
  const text = JSON.stringify(data, isPlain(data) ? undefined : replace) as string | undefined;
  return text ?? refuseType(tagOf(data));
}

/** `read` gets the text of each number that is too large to be exact. */
function parseLarge(text: string, read: (source: string) => unknown): unknown {
  const data: unknown = JSON.parse(text);
  if (isPlain(data, true)) return data;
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
