import { expect, test } from "vitest";
import { readResult, writeResult } from "../src/jobs/lost.js";
import { fromJson, jsonField, toJson } from "../src/json.js";
import { Entry } from "../src/value.js";

class Charge {
  id = "a";
  readonly #cents = 3;
  get cents() {
    return this.#cents;
  }
}

test("a step's result keeps its public fields, and throws when a private one is used", () => {
  const charge = readResult(writeResult(new Charge())) as Charge;
  expect(charge.id).toBe("a");
  expect(() => charge.cents + 1).toThrow("Charge, whose 'cents' reads a #private field");
});

test.each([
  new (class extends Charge {})(),
  new Map([["apple", 2]]),
  new Set(["new"]),
  NaN,
  -Infinity,
  new Date("next week"),
  new Uint8Array(1),
  Buffer.from("invoice"),
  new Float32Array(1),
  new Error("declined"),
  new Response("ok"),
  Promise.resolve(),
  [1].values(),
])("JSON refuses %o, whose content it would lose", (value) => {
  expect(() => toJson({ nested: [value] })).toThrow(/^JSON cannot hold/);
});

test.each<[unknown, string, unknown?]>([
  [2n ** 53n, "9007199254740992"],
  [-(10n ** 30n), `-1${"0".repeat(30)}`],
  [7n, "7", 7],
  [2 ** 53 - 1, "9007199254740991"],
  [1e20, "1e+20"],
  [0.1 + 0.2, "0.30000000000000004"],
  ["1970670598291982290", '"1970670598291982290"'],
  [
    { at: new Date(0), note: undefined },
    '{"at":"1970-01-01T00:00:00.000Z"}',
    { at: "1970-01-01T00:00:00.000Z" },
  ],
])("%o is written as %s, and read back", (value, text, back = value) => {
  expect([toJson(value), JSON.stringify(jsonField(value))]).toEqual([text, text]);
  expect(fromJson(text)).toEqual(back);
});

test("JSON refuses a cycle, and keeps a large integer at any depth", () => {
  const cycle: unknown[] = [];
  cycle.push(cycle, cycle);
  expect(() => toJson(cycle)).toThrow(/circular/);
  for (const depth of [1, 100]) {
    const text = `${'{"a":['.repeat(depth)}9007199254740993${"]}".repeat(depth)}`;
    expect(toJson(fromJson(text))).toBe(text);
  }
});

test.each([
  ["a getter", (get: () => unknown) => Object.defineProperty({ a: 0 }, "a", { get }), '{"a":1}'],
  ["an array's getter", (get: () => unknown) => Object.defineProperty([0], 0, { get }), "[1]"],
  [
    "a Proxy",
    (get: () => unknown) => new Proxy({ a: 0 }, { get: (_, key) => key === "a" && get() }),
    '{"a":1}',
  ],
])("JSON writes what it has checked, although %s changes", (_, make, text) => {
  const values = [1];
  const data = make(() => values.shift() ?? NaN);
  expect(toJson([data])).toBe(`[${text}]`);
  expect(() => toJson([data])).toThrow("cannot hold NaN");
});

test("JSON leaves its data unchanged, and keeps a member with the name __proto__", () => {
  const text = '{"__proto__":{"a":[1]},"b":[{}]}';
  const data = JSON.parse(text) as { b: unknown };
  const { b } = data;
  expect(toJson(data)).toBe(text);
  expect(data.b).toBe(b);
});

test("JSON checks what toJSON returns", () => {
  expect(() => toJson([Object.assign([], { toJSON: () => NaN })])).toThrow("cannot hold NaN");
});

test("an entry keeps its text", () => {
  expect(fromJson(toJson(new Entry("values", "k", "ada")))).toMatchObject({ text: "ada" });
});
