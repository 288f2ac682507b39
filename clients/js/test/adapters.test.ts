// The stores with their real frameworks, on two servers. beside-redis.js has more.
import { setImmediate, setTimeout } from "node:timers/promises";

import express, { type RequestHandler } from "express";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import { AuthenticationFailed, Forbidden, OutcomeUnknown, Unavailable, ValueTooLarge } from "insi";
import type { ConnectOptions } from "insi";
import { InsiStore as RateStore } from "insi/express-rate-limit";
import { InsiStore as SessionStore } from "insi/express-session";
import { KeyvInsi } from "insi/keyv";
import { describe, expect, test, vi } from "vitest";

import { draw } from "./draw.js";
import { client, latch, serve } from "./helpers.js";

declare module "express-session" {
  interface SessionData {
    visits: number;
  }
}

const DAY = 86_400;

const data = (visits: number) => ({ visits, cookie: { originalMaxAge: null } });
const twice = <Result>(make: () => Promise<Result>) => Promise.all([make(), make()]);
const site = (...handlers: RequestHandler[]) => serve(express().use(...handlers));

describe("express-session", () => {
  const count: RequestHandler = ({ path, session }, response) => {
    if (path === "/logout") return void session.destroy(() => response.end());
    if (path === "/") session.visits = (session.visits ?? 0) + 1;
    response.json(session.visits);
  };

  test.each([
    [undefined, 1],
    [30, 30],
    [4000, 400],
  ])("a session with a cookie of %s days lasts for %i", async (days, kept) => {
    const prefix = `session/${kept}/`;
    const cookie = days ? { maxAge: days * DAY * 1000 } : {};
    const options = { secret: "s", resave: false, saveUninitialized: false, cookie };
    const [a, b] = await twice(() =>
      site(session({ ...options, store: new SessionStore({ prefix }) }), count),
    );
    const login = await fetch(a);
    const headers = { cookie: login.headers.get("set-cookie") ?? "" };
    const visit = async (url: string) => (await fetch(url, { headers })).text();
    expect([await login.text(), await visit(b), await visit(a)]).toEqual(["1", "2", "3"]);

    const store = new SessionStore({ client: client(), prefix });
    const [{ id, visits } = { id: "" }] = await store.all();
    const daysLeft = async () => ((await store.client.cache.get(prefix + id))?.ttl ?? 0) / DAY;
    expect([visits, await daysLeft()]).toEqual([3, expect.closeTo(kept)]);
    await store.client.cache.touch(prefix + id, 600);
    expect([await visit(`${b}/read`), await daysLeft()]).toEqual(["3", expect.closeTo(kept)]);

    await visit(`${a}/logout`);
    expect(await visit(b)).toBe("1");
    expect(await store.length()).toBe(1);
    await store.clear();
    expect(await store.length()).toBe(0);
  });

  test.each(["/", "/unawaited", "/twice", "/stream"])("%s waits for its save", async (path) => {
    let saves = 0;
    const slow = client({
      async fetch(url, init) {
        // This write ends well after a response that leaves at once has arrived.
        if (init.method === "POST") await setTimeout(100);
        return fetch(url, init).finally(() => init.method === "POST" && saves++);
      },
    });
    const store = new SessionStore({ client: slow, prefix: "held/" });
    const options = { store, secret: "s", resave: false, saveUninitialized: false };
    const url = await site(session(options), async ({ session }, response) => {
      session.visits = 1;
      if (path !== "/") session.save();
      if (path === "/twice") session.visits = await setTimeout(10, 2);
      if (path === "/stream") response.write("first");
      else response.redirect("/home");
    });
    const response = await fetch(url + path, { redirect: "manual" });
    expect(saves).toBe(path === "/twice" ? 2 : 1);
    expect((await response.body?.getReader().read())?.done).toBe(false);
  });

  test("ttl applies to a cookie that does not expire, and disableTouch leaves it", async () => {
    const options = { client: client(), prefix: "untouched/" };
    const daysLeft = async () => ((await options.client.cache.get("untouched/id"))?.ttl ?? 0) / DAY;
    await new SessionStore({ ...options, ttl: 3 * DAY }).set("id", data(1));
    await new SessionStore({ ...options, disableTouch: true }).touch("id", data(1));
    expect(await daysLeft()).toBeCloseTo(3);
    await new SessionStore(options).touch("id", data(1));
    expect(await daysLeft()).toBeCloseTo(1);
  });

  test.each(["set", "touch"] as const)("%s ends a session whose cookie is over", async (call) => {
    const store = new SessionStore({ client: client(), prefix: "over/" });
    await store.set("id", data(1));
    const over = { visits: 1, cookie: { originalMaxAge: null, expires: new Date(1) } };
    await store[call]("id", over);
    expect(await store.client.cache.get("over/id")).toBeUndefined();
  });

  test("a session with a long id is listed by that id", async () => {
    const [store, id] = [new SessionStore({ client: client(), prefix: "long/" }), "i".repeat(600)];
    await store.set(id, data(1));
    expect(await store.ids()).toEqual([id]);
  });

  test("a failure is not taken for a missing session", async () => {
    const store = new SessionStore({ token: "insi_unknown" });
    const failure = await new Promise((resolve) => store.get("id", resolve));
    expect(failure).toBeInstanceOf(AuthenticationFailed);
    expect(() => new SessionStore({ client: {} as never })).toThrow("INSI's connect");
  });
});

describe("express-rate-limit", () => {
  test("a weekly limit is exact, for a key of any length", async () => {
    const key = "k".repeat(600);
    const options = { limit: 14, windowMs: 7 * DAY * 1000, keyGenerator: () => key };
    const [a, b] = await twice(() =>
      site(rateLimit({ ...options, store: new RateStore() }), (_, response) => response.end()),
    );
    const responses = await Promise.all(
      Array.from({ length: 20 }, (_, at) => fetch(at % 2 ? a : b)),
    );
    const refused = responses.filter(({ status }) => status === 429);
    expect(refused).toHaveLength(6);
    expect(Number(refused[0]?.headers.get("retry-after")) / DAY).toBeCloseTo(7);

    const store = new RateStore();
    store.init(options);
    await store.decrement(key);
    expect((await store.get(key))?.totalHits).toBe(19);
    await store.resetKey(key);
    await store.decrement(key);
    expect(await store.get(key)).toBeUndefined();
    expect((await fetch(a)).status).toBe(200);
    await store.resetAll();
    expect(await store.get(key)).toBeUndefined();
  });

  test("stacked limiters with different windows count apart", async () => {
    const limiter = (limit: number, days: number) =>
      rateLimit({ limit, windowMs: days * DAY * 1000, store: new RateStore({ prefix: "two/" }) });
    const url = await site(limiter(9, 1), limiter(3, 2), (_, response) => response.end());
    const statuses = [];
    while (statuses.length < 4) statuses.push((await fetch(url)).status);
    expect(statuses).toEqual([200, 200, 200, 429]);
  });
});

describe("all stores", () => {
  test("each store clears only its own prefix", async () => {
    const options = { client: client() };
    const stores = (name: string) => ({
      sessions: new SessionStore({ ...options, prefix: `own/${name}/session/` }),
      rates: new RateStore({ ...options, prefix: `own/${name}/rate/` }),
    });
    const [a, b] = [stores("a"), stores("b")];
    for (const { sessions, rates } of [a, b]) {
      await Promise.all([sessions.set("k", data(1)), rates.increment("k")]);
    }
    await Promise.all([a.sessions.clear(), b.rates.resetAll()]);
    expect(await keysOf("own/")).toEqual(["a/rate/60000/k", "b/session/k"]);
  });

  test("errors keep their class, but have no status for a framework to send", async () => {
    const options = { token: "insi_unknown", onError: vi.fn() };
    const sessions = new SessionStore(options);
    const [rates, keyv] = [new RateStore(options), new KeyvInsi(options)];
    const calls = [
      ...[sessions.get("id"), sessions.set("id", data(1)), sessions.ids(), sessions.clear()],
      ...[rates.increment("k"), rates.get("k"), rates.resetKey("k"), rates.resetAll()],
      ...[keyv.get("k"), keyv.getMany(["k"]), keyv.delete("k"), keyv.iterator().next()],
    ];
    for (const error of await Promise.all(calls.map((call) => call.catch((e: unknown) => e)))) {
      expect(error).toBeInstanceOf(AuthenticationFailed);
      expect(error).toMatchObject({ status: undefined, cause: { status: 401 } });
    }
  });

  test("writes that nobody awaits report an outage, and reject nothing unhandled", async () => {
    const onError = vi.fn();
    const endpoints = await serve((_, response) => response.writeHead(503).end());
    const db = client({ endpoints, timeout: 0.2, onError });
    const [sessions, rates] = [new SessionStore({ client: db }), new RateStore({ client: db })];
    void sessions.set("a", data(1));
    void sessions.touch("b", data(1));
    void sessions.destroy("c");
    void sessions.clear();
    void rates.resetKey("a");
    await rates.decrement("b");
    void rates.resetAll();
    await vi.waitUntil(() => onError.mock.calls.length === 7, 60_000);
  });

  test("in an outage, the timeouts of one key's calls do not add up", async () => {
    let requests = 0;
    const endpoints = await serve(() => requests++);
    const sessions = new SessionStore({
      client: client({ endpoints, timeout: 0.3, onError: vi.fn() }),
    });
    const calls = Array.from({ length: 50 }, () => [
      expect(sessions.touch("id", data(1))).rejects.toThrow(OutcomeUnknown),
      expect(sessions.destroy("id")).rejects.toThrow(OutcomeUnknown),
      expect(sessions.get("id")).rejects.toThrow(Unavailable),
    ]);
    await Promise.all(calls.flat());
    expect(requests).toBeLessThan(10);
  });

  test("the calls that pile up for a key share requests", async () => {
    const [opened, open] = latch();
    const route = vi.fn<typeof fetch>((...request) => opened.then(() => fetch(...request)));
    const db = client({ fetch: route });
    const sessions = new SessionStore({ client: db, prefix: "busy/" });
    const rates = new RateStore({ client: db, prefix: "busy-rate/" });
    const rounds = [];
    for (let visit = 1; visit <= 100; visit++) {
      void sessions.set("id", data(visit));
      rounds.push(Promise.all([sessions.get("id"), rates.increment("k")]));
      await setImmediate();
    }
    open();
    const seen = await Promise.all(rounds);
    const numbers = seen.map((_, at) => at + 1);
    expect(seen.map(([session]) => session?.visits)).toEqual(numbers);
    // Increments may pass one that is slow.
    expect(seen.map(([, { totalHits }]) => totalHits).sort((a, b) => a - b)).toEqual(numbers);
    expect(route.mock.calls.length).toBeLessThan(10);
    expect((await sessions.get("id"))?.visits).toBe(100);
  });

  test("a refused write is not read, and does not undo a deletion", async () => {
    const sessions = new SessionStore({ prefix: "refused/", onError: vi.fn() });
    await sessions.set("id", data(1));
    const large = Object.assign(data(2), { large: "x".repeat(5_000_000) });
    void sessions.set("id", large);
    expect((await sessions.get("id"))?.visits).toBe(1);
    void sessions.destroy("id");
    void sessions.set("id", large);
    expect(await sessions.get("id")).toBeNull();
  });

  test("a valid write does not fail with a refused one that follows it", async () => {
    const options = { prefix: "valid/", onError: vi.fn() };
    const [sessions, keyv, large] = [
      new SessionStore(options),
      new KeyvInsi(options),
      "x".repeat(5e6),
    ];
    const outcomes = await Promise.allSettled([
      ...[sessions.set("id", data(1)), sessions.set("id", Object.assign(data(2), { large }))],
      ...[keyv.set("k", "1"), keyv.set("k", large)],
    ]);
    const pair = [{ status: "fulfilled" }, { reason: expect.any(ValueTooLarge) as unknown }];
    expect(outcomes).toMatchObject([...pair, ...pair]);
    expect([await sessions.get("id"), await keyv.get("k")]).toEqual([data(1), "1"]);
  });

  test("saves and touches that take turns share requests", async () => {
    const route = vi.fn<typeof fetch>(fetch);
    const sessions = new SessionStore({ client: client({ fetch: route }), prefix: "turns/" });
    const lasting = (days: number) => ({
      ...data(-1),
      cookie: { originalMaxAge: null, expires: new Date(Date.now() + days * DAY * 1000) },
    });
    const calls = Array.from({ length: 30 }, (_, at) => [
      sessions.set("id", data(at)),
      sessions.touch("id", lasting(at + 1)),
    ]);
    await Promise.all(calls.flat());
    expect(route.mock.calls.length).toBeLessThan(5);
    const entry = await sessions.client.cache.get("turns/id");
    expect([entry?.text, (entry?.ttl ?? 0) / DAY]).toEqual([
      JSON.stringify(data(29)),
      expect.closeTo(30),
    ]);
  });

  /** A client whose next request hangs after `hang`, until the end of the test. */
  function hanging() {
    let onHang: (() => void) | undefined;
    const db = client({
      timeout: 300,
      fetch(url, init) {
        const hangs = onHang;
        onHang = undefined;
        hangs?.();
        return hangs ? new Promise(() => undefined) : fetch(url, init);
      },
    });
    return { db, hang: () => new Promise<void>((resolve) => (onHang = resolve)) };
  }

  test("a read that hangs holds up no later call, and gets the result of the next", async () => {
    const { db, hang } = hanging();
    const keyv = new KeyvInsi({ client: db, prefix: "hot/" });
    await keyv.set("k", "1");
    const hung = hang();
    const first = keyv.get("k");
    await hung;
    expect(await keyv.getMany(["k"])).toEqual(["1"]);
    const later = [keyv.get("k"), keyv.set("k", "2"), keyv.get("k")];
    expect(await Promise.all([first, ...later])).toEqual(["1", "1", undefined, "2"]);
  });

  test("an increment that hangs holds up no later ones", async () => {
    const { db, hang } = hanging();
    const rates = new RateStore({ client: db, prefix: "hot-rate/" });
    await rates.increment("k");
    const hung = hang();
    rates.increment("k").catch(() => undefined);
    await hung;
    expect((await rates.increment("k")).totalHits).toBe(2);
  });

  test("getMany's wait for earlier calls counts towards its timeout", async () => {
    const endpoints = await serve(() => undefined);
    const keyv = new KeyvInsi({ client: client({ endpoints, timeout: 0.3 }) });
    await Promise.all([
      expect(keyv.delete("k")).rejects.toThrow(OutcomeUnknown),
      expect(keyv.getMany(["k"])).rejects.toThrow("earlier ones took too long"),
    ]);
  });

  /** A client behind a proxy that refuses the requests which match `rule.pattern`. */
  function firewalled() {
    const rule: { pattern?: RegExp | undefined } = {};
    const route: ConnectOptions["fetch"] = async (url, init) =>
      rule.pattern?.test(`${url} ${init.body as string}`)
        ? new Response("", { status: 403 })
        : fetch(url, init);
    return { rule, db: client({ fetch: route, onError: vi.fn() }) };
  }

  const keysOf = async (prefix: string) => {
    const keys = [];
    for await (const { key } of client().cache.list(prefix)) keys.push(key.slice(prefix.length));
    return keys;
  };

  test("a failed deletion is repeated, and meanwhile only its key is missing", async () => {
    const { rule, db } = firewalled();
    const sessions = new SessionStore({ client: db, prefix: "undone/session/" });
    const rates = new RateStore({ client: db, prefix: "undone/rate/" });
    const keyv = new KeyvInsi({ client: db, prefix: "undone/keyv", evict: true });
    for (const key of ["a", "b", "kept"]) {
      await Promise.all([sessions.set(key, data(1)), rates.increment(key), keyv.set(key, "1")]);
    }
    rule.pattern = /\/(delete|set)\b/;
    const calls = [
      sessions.destroy("a"),
      rates.resetKey("a"),
      keyv.delete("a"),
      keyv.set("b", "2"),
    ];
    await Promise.all(calls.map((call) => expect(call).rejects.toThrow("403")));
    await sessions.touch("a", data(1));
    expect([await sessions.get("a"), await sessions.ids()]).toEqual([null, ["b", "kept"]]);
    expect([await rates.get("a"), (await rates.get("b"))?.totalHits]).toEqual([undefined, 1]);
    expect(await keyv.getMany(["a", "b", "kept"])).toEqual([undefined, undefined, "1"]);
    expect([await keyv.get("b"), (await keyv.iterator().next()).value]).toEqual([
      undefined,
      ["kept", "1"],
    ]);
    rule.pattern = undefined;
    const left = ["keyv/kept", "rate/60000/b", "rate/60000/kept", "session/b", "session/kept"];
    await vi.waitFor(async () => expect(await keysOf("undone/")).toEqual(left), 60_000);
  });

  test("a new value ends the repetition, and a refused key holds up no other", async () => {
    const { rule, db } = firewalled();
    const sessions = new SessionStore({ client: db, prefix: "again/" });
    const rates = new RateStore({ client: db, prefix: "again-rate/" });
    const ids = ["blocked", "new", "old"];
    await Promise.all([...ids.map((id) => sessions.set(id, data(1))), rates.increment("k")]);
    rule.pattern = /\/delete\b/;
    await Promise.allSettled([...ids.map((id) => sessions.destroy(id)), rates.resetKey("k")]);
    await sessions.set("new", data(2));
    expect((await rates.increment("k")).totalHits).toBe(1);
    rule.pattern = /again\/blocked/;
    await vi.waitUntil(async () => !(await keysOf("again/")).includes("old"), 60_000);
    expect(await sessions.all()).toEqual([{ ...data(2), id: "new" }]);
    expect((await rates.get("k"))?.totalHits).toBe(1);
  });

  test("a deletion that the token has no right to does not hide its key for ever", async () => {
    const { token } = await client().createToken(600, { rights: ["read"], prefix: "read-only/" });
    const writer = new KeyvInsi({ prefix: "read-only/" });
    const reader = new KeyvInsi({ client: client({ token }), prefix: "read-only/" });
    // Keyv does that when it reads an entry just after its time.
    await expect(reader.delete("k")).rejects.toThrow(Forbidden);
    await writer.set("k", "new");
    await vi.waitFor(async () => expect(await reader.get("k")).toBe("new"), 20_000);
  });

  test("drawn calls read as if each had awaited the one before, while deletions fail", async () => {
    const below = draw(Number(process.env.INSI_TEST_SEED ?? 0));
    const { rule, db } = firewalled();
    const sessions = new SessionStore({ client: db, prefix: "drawn/" });
    const [model, calls] = [new Map<string, number>(), [] as Promise<unknown>[]];
    const reads: Promise<[unknown, unknown]>[] = [];
    for (let at = 0; at < 400; at++) {
      const [id, choice] = [String(below(3)), below(20)];
      const expected = model.get(id);
      if (choice < 7) {
        reads.push(sessions.get(id).then((session) => [session?.visits, expected]));
      } else if (choice < 11) {
        model.set(id, at);
        calls.push(sessions.set(id, data(at)));
      } else if (choice < 13) {
        calls.push(sessions.touch(id, data(at)));
      } else if (choice < 16) {
        model.delete(id);
        calls.push(sessions.destroy(id).catch(() => undefined));
      } else if (choice < 17) {
        rule.pattern = rule.pattern ? undefined : /\/delete\b/;
      } else {
        await (choice < 19 ? setImmediate() : calls.at(-1));
      }
    }
    await Promise.all(calls);
    const seen = await Promise.all(reads);
    expect(seen.map(([read]) => read)).toEqual(seen.map(([, expected]) => expected));
    rule.pattern = undefined;
    const left = [...model.keys()].sort();
    await vi.waitFor(async () => expect(await keysOf("drawn/")).toEqual(left), 60_000);
  });

  test("a decrement of an earlier window does not count in the next", async () => {
    const rates = new RateStore({ prefix: "late/" });
    void rates.decrement("k");
    expect((await rates.increment("k")).totalHits).toBe(1);
    expect((await rates.get("k"))?.totalHits).toBe(1);
  });

  test("Keyv's calls take effect in their order", async () => {
    const keyv = new KeyvInsi({ client: client(), prefix: "ordered/" });
    for (let round = 0; round < 20; round++) {
      const results = await Promise.all([
        ...[keyv.set("k", "1"), keyv.delete("k"), keyv.get("k"), keyv.set("k", "2")],
        ...[keyv.clear(), keyv.get("k"), keyv.set("k", "3"), keyv.getMany(["k"])],
      ]);
      expect(results.filter((result) => result !== undefined)).toEqual([true, ["3"]]);
    }
  });
});

test("pending deletions do not feed a rate limit, and succeed after it", async () => {
  let refused: string[] | undefined;
  const limited = client({
    fetch(url, init) {
      refused?.push(url);
      return refused ? Promise.resolve(new Response("", { status: 403 })) : fetch(url, init);
    },
  });
  const store = new KeyvInsi({ client: limited, prefix: "limited/" });
  const keys = Array.from({ length: 40 }, (_, at) => String(at));
  await Promise.all(keys.map((key) => store.set(key, "old")));
  refused = [];
  await Promise.allSettled(keys.map((key) => store.delete(key)));
  const later: string[] = (refused = []);
  const patience = { timeout: 60_000 };
  const probes = () => later.filter((url) => url.includes("probe")).length;
  await expect.poll(probes, patience).toBeGreaterThan(6);
  expect(later.length).toBeLessThan(3 * probes());
  refused = undefined;
  const other = new KeyvInsi({ client: client(), prefix: "limited/" });
  await expect.poll(() => other.getMany(keys), patience).not.toContain("old");
});
