import { setImmediate } from "node:timers/promises";

import keyvTestSuite, { keyvIteratorTests } from "@keyv/test-suite";
import { AuthenticationFailed, connect } from "insi";
import { KeyvInsi } from "insi/keyv";
import Keyv from "keyv";
import Keyv6 from "keyv-6";
import * as vitest from "vitest";

const { afterAll, afterEach, describe, expect, test } = vitest;
const requests: Promise<Response>[] = [];
const client = connect({
  fetch(url, init) {
    const request = fetch(url, init);
    requests.push(request);
    return request;
  },
});
const store = () => new KeyvInsi({ client });
afterAll(() => client.close());

// Some of Keyv's tests do not wait for their writes, which must not reach into a later test.
afterEach(async () => {
  await setImmediate();
  await Promise.allSettled(requests.splice(0));
});

// The suite has the types of Vitest 4.
describe("Keyv's suite", () => keyvTestSuite(vitest as never, Keyv, store));
describe("Keyv's suite for iterators", () => keyvIteratorTests(vitest as never, Keyv, store));

describe.each([
  [5, Keyv as unknown as typeof Keyv6],
  [6, Keyv6],
])("Keyv %i", (release, Class) => {
  const open = (namespace?: string, options = {}) => {
    const store = new KeyvInsi({ client, prefix: `release ${release}/` });
    return new Class({ store, ...(namespace && { namespace }), ...options });
  };

  test("each namespace lists and clears only its own entries, in a few requests", async () => {
    const all = [undefined, "a", "ab", "a/b"].map((namespace) => open(namespace));
    const keys = Array.from({ length: 30 }, (_, at) => `key ${at + 10}`);
    for (const [value, keyv] of all.entries())
      await keyv.setMany(keys.map((key) => ({ key, value })));
    for (const [value, keyv] of all.entries()) {
      expect(await Array.fromAsync(keyv.iterator())).toEqual(keys.map((key) => [key, value]));
      const before = requests.length;
      await keyv.clear();
      expect(requests.length - before).toBeLessThan(3);
      expect(await keyv.get("key 10")).toBeUndefined();
    }
  });

  test.each([true, false])(
    "calls for several keys, with checkExpired: %s",
    async (checkExpired) => {
      const keyv = open("many", { checkExpired });
      const entries = [
        { key: "a", value: 1, ttl: 500_000 },
        { key: "b", value: 2 },
      ];
      expect(await keyv.setMany(entries)).toEqual([true, true]);
      const stored = await Array.fromAsync(client.cache.list(`release ${release}/many/`));
      expect(stored.map(({ ttl = 0 }) => Math.round(ttl / 100))).toEqual([5, 400 * 864]);
      expect(await keyv.getMany(["a", "none", "b"])).toEqual([1, undefined, 2]);
      expect(await keyv.hasMany(["a", "none"])).toEqual([true, false]);
      expect(await keyv.deleteMany(["a", "none"])).toEqual(release === 5 ? false : [true, false]);
      expect([await keyv.has("a"), await keyv.has("b")]).toEqual([false, true]);
    },
  );

  test("failures go to a listener, and count as misses", async () => {
    const onError = vitest.vi.fn();
    const keyv = new Class(new KeyvInsi({ token: "insi_unknown" }));
    keyv.on("error", onError);
    const outcomes = [keyv.has("k"), keyv.get("k"), keyv.setMany([{ key: "k", value: 1 }])];
    expect(await Promise.all(outcomes)).toEqual([false, undefined, [false]]);
    expect(onError).toHaveBeenCalledWith(expect.any(AuthenticationFailed));
  });
});

test("an entry lasts for its ttl, and at most for maxTtl", async () => {
  const keyv = new Keyv({ store: new KeyvInsi({ client, maxTtl: 1000 }), namespace: "ttl" });
  for (const [ttl, seconds] of [
    [500_000, 500],
    [undefined, 1000],
    [Infinity, 1000],
  ] as const) {
    expect(await keyv.set("k", 1, ttl)).toBe(true);
    const entry = await client.cache.get("keyv/ttl/ttl:k");
    expect(entry?.ttl).toBeGreaterThan(seconds - 100);
    expect(entry?.ttl).toBeLessThanOrEqual(seconds);
  }
});

test("without maxTtl, only the cluster limits a ttl", async () => {
  const keyv = new Keyv({ store: store(), namespace: "days" });
  for (const [days, kept] of [
    [0, 400],
    [14, 14],
    [1e9, 400],
    [500, 400],
  ] as const) {
    expect(await keyv.set("k", 1, days * 86_400_000)).toBe(true);
    expect(((await client.cache.get("keyv/days/days:k"))?.ttl ?? 0) / 86_400).toBeCloseTo(kept);
  }
});

test("clear removes its own namespace and nothing else, also without Keyv's prefix", async () => {
  const own = new Keyv({ store: store(), namespace: "a", useKeyPrefix: false });
  const others = ["a:b", "a/b"].map((namespace) => new Keyv({ store: store(), namespace }));
  for (const keyv of [own, ...others]) await keyv.set("k", 1);
  await client.cache.set("foreign", "1");
  await own.clear();
  expect(await own.get("k")).toBeUndefined();
  for (const keyv of others) expect(await keyv.get("k")).toBe(1);
  expect(await client.cache.get("foreign")).toBeDefined();
});

test("getMany reads more keys than one call takes", async () => {
  const calls: string[] = [];
  const current = new KeyvInsi({ fetch: (url, init) => (calls.push(url), fetch(url, init)) });
  await store().set("1000", "x");
  const keys = Array.from({ length: 1001 }, (_, number) => String(number));
  expect(await current.getMany(keys)).toEqual([...Array<undefined>(1000), "x"]);
  expect(calls.length).toBeLessThan(4);
  await current.disconnect();
});

test("keys of any length work, also in getMany and the iterator", async () => {
  const keyv = new Keyv({ store: store(), namespace: "long" });
  const keys = ["short", "q".repeat(600), "é".repeat(300), "a\0", "\ud800", "\ud801"];
  for (const [at, key] of keys.entries()) expect(await keyv.set(key, at)).toBe(true);
  expect(await keyv.getMany(keys)).toEqual([...keys.keys()]);
  const listed = new Set<unknown>();
  for await (const [key] of (keyv.iterator?.(undefined) ?? []) as AsyncIterable<[string]>)
    listed.add(key);
  expect(listed).toEqual(new Set(keys));
  for (const key of keys) expect(await keyv.delete(key)).toBe(true);
});

test.each([undefined, true])("only with evict is a value a mere copy: %s", async (evict) => {
  const keyv = new Keyv({ store: new KeyvInsi({ client, evict }), namespace: "large" });
  await keyv.set("k", "old");
  const entry = await client.call<{ evict?: boolean }>("/cache/get?key=keyv/large/large:k");
  expect(entry.evict).toBe(evict);
  using warn = vitest.vi.spyOn(console, "warn").mockReturnValue();
  expect(await keyv.set("k", "x".repeat(4_200_000))).toBe(false);
  expect(warn.mock.calls.join().includes("keeps Keyv's old value")).toBe(!evict);
  expect(await keyv.get("k")).toBe(evict ? undefined : "old");
});

test("disconnect closes only a client of the store's own", async () => {
  const [own, shared] = [new KeyvInsi(), store()];
  await Promise.all([own.disconnect(), shared.disconnect()]);
  await expect(own.get("k")).rejects.toThrow("closed");
  expect(await shared.get("k")).toBeUndefined();
});
