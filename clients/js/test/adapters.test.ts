// The stores with their real frameworks, on two servers. beside-redis.js has more.
import { setImmediate } from "node:timers/promises";

import express, { type RequestHandler } from "express";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import { AuthenticationFailed, OutcomeUnknown, Unavailable } from "insi";
import { InsiStore as RateStore } from "insi/express-rate-limit";
import { InsiStore as SessionStore } from "insi/express-session";
import { KeyvInsi } from "insi/keyv";
import { describe, expect, test, vi } from "vitest";

import { client, latch, serve } from "./helpers.js";

declare module "express-session" {
  interface SessionData {
    visits: number;
  }
}

const DAY = 86_400;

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
    await store.decrement(key);
    expect((await store.get(key))?.totalHits).toBe(19);
    await store.resetKey(key);
    await store.decrement(key);
    expect(await store.get(key)).toBeUndefined();
    expect((await fetch(a)).status).toBe(200);
    await store.resetAll();
    expect(await store.get(key)).toBeUndefined();
  });
});

describe("all stores", () => {
  const data = (visits: number) => ({ visits, cookie: { originalMaxAge: null } });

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
    for (const [at, [seen, { totalHits }]] of (await Promise.all(rounds)).entries()) {
      expect([seen?.visits, totalHits]).toEqual([at + 1, at + 1]);
    }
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
