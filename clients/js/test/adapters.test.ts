// Each adapter with its real framework, on two servers.
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { promisify } from "node:util";

import express, { type RequestHandler } from "express";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import { InsiStore as RateStore } from "insi/express-rate-limit";
import { InsiStore as SessionStore } from "insi/express-session";
import { createAdapter, type InsiAdapterOptions } from "insi/socket.io";
import { Server } from "socket.io";
import { io as dial } from "socket.io-client";
import { describe, expect, onTestFinished, test, vi } from "vitest";

import { client, serve } from "./helpers.js";

declare module "express-session" {
  interface SessionData {
    visits: number;
  }
}

const DAY = 86_400;
const PATIENCE = 60_000;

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
    const [{ id, visits } = { id: "" }] = (await promisify(store.all.bind(store))()) ?? [];
    const daysLeft = async () => ((await store.client.cache.get(prefix + id))?.ttl ?? 0) / DAY;
    expect([visits, await daysLeft()]).toEqual([3, expect.closeTo(kept)]);
    await store.client.cache.touch(prefix + id, 600);
    expect([await visit(`${b}/read`), await daysLeft()]).toEqual(["3", expect.closeTo(kept)]);

    await visit(`${a}/logout`);
    expect(await visit(b)).toBe("1");
    const length = promisify(store.length.bind(store));
    expect(await length()).toBe(1);
    await promisify(store.clear.bind(store))();
    expect(await length()).toBe(0);
  });

  test("a failure is not taken for a missing session", async () => {
    const store = new SessionStore({ token: "insi_unknown" });
    await expect(promisify(store.get.bind(store))("id")).rejects.toMatchObject({ status: 401 });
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

describe("Socket.IO", () => {
  /** A server with one socket in the namespace /chat, and the news that this has received. */
  async function start(options: InsiAdapterOptions) {
    const http = createServer().listen(0, "127.0.0.1");
    const io = new Server(http, { adapter: createAdapter(options) });
    const chat = io.of("/chat");
    await once(http, "listening");
    const socket = dial(`http://127.0.0.1:${(http.address() as AddressInfo).port}/chat`, {
      transports: ["websocket"],
    });
    onTestFinished(() => (socket.close(), io.close()));
    const news: unknown[] = [];
    socket.on("news", (item) => news.push(item));
    socket.on("who", (reply: (id?: string) => void) => reply(socket.id));
    await new Promise<void>((resolve) => socket.on("connect", resolve));
    const meets = (count: number) =>
      vi.waitUntil(async () => (await chat.adapter.serverCount()) === count, PATIENCE);
    return { io, chat, news, meets, id: socket.id ?? "" };
  }

  test("broadcasts, rooms, acknowledgements and fetchSockets span the servers", async () => {
    const [a, b] = await twice(() => start({}));
    await Promise.all([a.meets(2), b.meets(2)]);
    const items = [...Array(300).keys(), { file: [Buffer.of(255, 0)] }, "\0bAA==", "\ud800"];
    for (const item of items) a.chat.emit("news", item);
    a.io.emit("news", "of another namespace");
    a.chat.in(b.id).socketsJoin("room");
    a.chat.to("room").emit("news", "for the room");
    expect(await a.chat.timeout(PATIENCE).emitWithAck("who")).toEqual([a.id, b.id]);
    await vi.waitUntil(() => a.news.length >= items.length, PATIENCE);
    expect([a.news, b.news]).toEqual([items, [...items, "for the room"]]);
    const members = await a.chat.in("room").timeout(PATIENCE).fetchSockets();
    expect(members.map(({ id }) => id)).toEqual([b.id]);
    await b.io.close();
    await a.meets(1);
  });

  test("a server that starts in an outage reports it, serves its sockets, and joins", async () => {
    const [topic, onError] = ["outage", vi.fn()];
    let isDown = true;
    const route: typeof fetch = async (...request) =>
      isDown ? new Response("", { status: 404 }) : fetch(...request);
    const [a, b] = await Promise.all([start({ topic, onError, fetch: route }), start({ topic })]);
    a.chat.emit("news", "local");
    await vi.waitUntil(() => a.news.length > 0 && onError.mock.calls.length > 1, PATIENCE);
    isDown = false;
    await a.meets(2);
    b.chat.emit("news", "remote");
    await vi.waitFor(() => expect(a.news).toEqual(["local", "remote"]), PATIENCE);
  });
});
