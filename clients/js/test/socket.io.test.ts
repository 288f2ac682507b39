// What the adapter for Socket.IO does differently from that for Redis. beside-redis.js has more.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setImmediate } from "node:timers/promises";

import { Closed, Unavailable, type ConnectOptions } from "insi";
import { createAdapter, type InsiAdapterOptions } from "insi/socket.io";
import { Server } from "socket.io";
import { io as dial } from "socket.io-client";
import { expect, onTestFinished, test, vi } from "vitest";

import { client, latch } from "./helpers.js";

const PATIENCE = 60_000;

/** Only heartbeats of the same process are compared, so a busy machine delays them all. */
const FAST = { heartbeatInterval: 50, heartbeatTimeout: 1000 };

/** A server with one socket in the namespace /chat, and the news that this has received. */
async function start(options: InsiAdapterOptions) {
  const http = createServer().listen(0, "127.0.0.1");
  const io = new Server(http, { adapter: createAdapter(options) });
  const chat = io.of("/chat").on("who", (reply: (id?: string) => void) => reply(socket.id));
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
  const online = async (timeout = PATIENCE) =>
    (await chat.timeout(timeout).fetchSockets()).map(({ id }) => id);
  return { io, chat, news, meets, online, id: socket.id ?? "" };
}

/** A way to the cluster that holds up requests, or what streams receive, until it is opened. */
function gate() {
  const held: Partial<Record<"requests" | "streams", Promise<void>>> = {};
  const route: ConnectOptions["fetch"] = async (url, init) => {
    await held.requests;
    const response = await fetch(url, init);
    if (!url.includes("/events/stream")) return response;
    const delay = new TransformStream({
      transform: async (piece, stream) => {
        await held.streams;
        stream.enqueue(piece);
      },
    });
    return new Response(response.body?.pipeThrough(delay), response);
  };
  const hold = (what: keyof typeof held) => {
    const [opened, open] = latch();
    held[what] = opened;
    return open;
  };
  return { route, hold };
}

/** The next events of a topic. */
async function overhear(topic: string, count: number): Promise<string[]> {
  const events: string[] = [];
  for await (const event of client().subscribe(topic)) {
    if (event.type === "event" && events.push(event.data as string) === count) break;
  }
  return events;
}

/** The only heartbeat of a server that answers nothing. */
const haunt = (topic: string, data: object) =>
  client().publish(
    topic,
    JSON.stringify({ type: 2, uid: crypto.randomUUID(), version: 2, data: { beat: 1, ...data } }),
  );

/** How the heartbeats of this process name it. */
async function ownProcess(): Promise<object> {
  await start({ topic: "own", ...FAST });
  const [beat = ""] = await overhear("own", 1);
  return (JSON.parse(beat) as { data: { process: object } }).data.process;
}

test("any data keeps its order and its form", async () => {
  const [a, b] = await Promise.all([start({}), start({})]);
  await Promise.all([a.meets(2), b.meets(2)]);
  const items = [...Array(300).keys(), { file: [Buffer.of(255, 0)] }, "\0bAA==", "\ud800"];
  for (const item of items) a.chat.emit("news", item);
  a.io.emit("news", "of another namespace");
  a.chat.in(b.id).socketsJoin("room");
  a.chat.to("room").emit("news", "for the room");
  expect(await a.chat.timeout(PATIENCE).emitWithAck("who")).toEqual([a.id, b.id]);
  expect([a.news, b.news]).toEqual([items, [...items, "for the room"]]);
  expect(await a.chat.local.timeout(PATIENCE).emitWithAck("who")).toEqual([a.id]);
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
  await expect(a.online()).rejects.toMatchObject({ status: undefined, cause: { status: 404 } });
  await vi.waitUntil(() => a.news.length > 0 && onError.mock.calls.length > 1, PATIENCE);
  isDown = false;
  await a.meets(2);
  b.chat.emit("news", "remote");
  await vi.waitFor(() => expect(a.news).toEqual(["local", "remote"]), PATIENCE);
});

test("a server whose stream is stuck makes requests fail, and stays a member", async () => {
  const [options, { route, hold }] = [{ topic: "stuck", ...FAST }, gate()];
  const [a, b] = await Promise.all([start(options), start({ ...options, fetch: route })]);
  await Promise.all([a.meets(2), b.meets(2)]);
  const open = hold("streams");
  await Promise.all(
    [a, b].flatMap(({ online, chat }) => [
      expect(online(1500)).rejects.toThrow(Unavailable),
      expect(chat.timeout(1500).emitWithAck("who")).rejects.toThrow("timed out"),
    ]),
  );
  const lists = Promise.all([a.online(), b.online()]);
  open();
  expect((await lists).flat()).toEqual([a.id, b.id, b.id, a.id]);
});

test("an outage of any length makes no server count as gone", async () => {
  const [first, second] = [gate(), gate()];
  const join = ({ route }: typeof first) => start({ topic: "stall", fetch: route, ...FAST });
  const [a, b] = await Promise.all([join(first), join(second)]);
  await a.meets(2);
  const [openFirst, openSecond] = [first.hold("requests"), second.hold("requests")];
  await expect(a.online(1500)).rejects.toThrow(Unavailable);
  const list = a.online();
  openFirst();
  await overhear("stall", 2);
  openSecond();
  expect(await list).toEqual([a.id, b.id]);
});

test("a server that was silent for long enough to count as gone reports that", async () => {
  const [options, onError, { route, hold }] = [{ topic: "cut", ...FAST }, vi.fn(), gate()];
  const [a] = await Promise.all([start(options), start({ ...options, onError, fetch: route })]);
  await a.meets(2);
  const open = hold("requests");
  await a.meets(1);
  await vi.waitUntil(() => String(onError.mock.calls).includes("heartbeatTimeout"), PATIENCE);
  open();
  await a.meets(2);
});

test("a silent server counts for 15 s, and requests outlast that", async () => {
  const { chat, online, id } = await start({ topic: "silent" });
  await online();
  const began = performance.now();
  await haunt("silent", { timeout: 5000 });
  const [sockets, answers] = await Promise.all([
    chat.fetchSockets(),
    chat.serverSideEmitWithAck("who"),
  ]);
  expect([sockets.map(({ id }) => id), answers]).toEqual([[id], []]);
  expect(performance.now() - began).toBeGreaterThan(14_000);
});

test("a request without a timeout fails if a live server does not answer", async () => {
  const options = { topic: "mute", heartbeatInterval: 200, heartbeatTimeout: 5000 };
  const [a] = await Promise.all([start(options), start(options)]);
  await a.meets(2);
  await expect(a.chat.serverSideEmitWithAck("unheard")).rejects.toThrow("missing 1 responses");
});

test("a server's heartbeats and responses do not wait for the calls of its client", async () => {
  const [opened, open] = latch();
  const db = client({
    timeout: 300,
    fetch: async (url, init) => {
      if (typeof init.body === "string" && init.body.includes("bulk/")) await opened;
      return fetch(url, init);
    },
  });
  const writes = Array.from({ length: 200 }, (_, at) => db.set(`bulk/${at}`, ""));
  const options = { topic: "bulk", heartbeatInterval: 50 };
  const [a, b] = await Promise.all([start(options), start({ ...options, client: db })]);
  await a.meets(2);
  expect(await a.online()).toEqual([a.id, b.id]);
  const senders = new Set<unknown>();
  while (senders.size < 2) {
    const [beat = ""] = await overhear("bulk", 1);
    senders.add((JSON.parse(beat) as { uid: string }).uid);
  }
  open();
  await Promise.all(writes);
});

test.each([
  ["a pid that no process has", { pid: 2 ** 22 + 1 }, 1],
  ["a pid that another process has now", { start: "1" }, 1],
  ["a process that runs", {}, 2],
  ["a process of another machine", { pid: 2 ** 22 + 1, space: "other" }, 2],
])("a new server finds the heartbeat of %s", async (topic, change, servers) => {
  await haunt(topic, { timeout: 1, process: { ...(await ownProcess()), ...change } });
  const { chat } = await start({ topic, heartbeatTimeout: 10 * PATIENCE });
  expect(await chat.adapter.serverCount()).toBe(servers);
});

test("a killed server on this machine is not waited for, but one on its clone is", async () => {
  const [topic, own] = ["killed", await ownProcess()];
  const a = await start({ topic, heartbeatInterval: 50, heartbeatTimeout: 10 * PATIENCE });
  await a.online();
  const child = spawn("cat");
  onTestFinished(() => void child.kill());
  const ticks = readFileSync(`/proc/${child.pid}/stat`, "latin1").split(" ")[21];
  await haunt(topic, { timeout: 1, process: { ...own, pid: child.pid, start: ticks } });
  await haunt(topic, { timeout: 1, process: { ...own, pid: 2 ** 22 + 1 } });
  await a.meets(3);
  child.kill();
  await a.meets(2);
  await overhear(topic, 10);
  expect(await a.chat.adapter.serverCount()).toBe(2);
});

test("a single server answers in an outage", async () => {
  const { route, hold } = gate();
  const { chat, online, id } = await start({ topic: "single", fetch: route });
  await online();
  const open = hold("requests");
  const answers = Promise.all([online(4000), chat.timeout(4000).emitWithAck("who")]);
  expect(await answers.finally(open)).toEqual([[id], [id]]);
});

test("messages that grow share requests", async () => {
  const { route, hold } = gate();
  const [counted, options] = [vi.fn(route), { topic: "growing", heartbeatInterval: PATIENCE }];
  const [a, b] = await Promise.all([start({ ...options, fetch: counted }), start(options)]);
  await a.meets(2);
  const open = hold("requests");
  counted.mockClear();
  const items = Array.from({ length: 200 }, (_, at) => "x".repeat(300 + 10 * at));
  for (const item of items) await setImmediate(a.chat.emit("news", item));
  open();
  await vi.waitFor(() => expect(b.news).toEqual(items), PATIENCE);
  expect(counted.mock.calls.length).toBeLessThan(10);
});

test("a new server knows one that is silent just then", async () => {
  const [options, { route, hold }] = [{ topic: "new", heartbeatTimeout: PATIENCE }, gate()];
  const a = await start({ ...options, fetch: route });
  await a.online();
  const open = hold("requests");
  await Promise.all(Array.from({ length: 100 }, () => client().publish("other", "")));
  const b = await start(options);
  await b.meets(2);
  const list = b.online();
  open();
  expect(await list).toEqual([b.id, a.id]);
});

test("a single server needs no second heartbeat to know that it is alone", async () => {
  const { online, id } = await start({ topic: "alone", heartbeatInterval: 10 * PATIENCE });
  expect(await online()).toEqual([id]);
});

test("a request that begins while its server closes ends with the stream", async () => {
  const { route, hold } = gate();
  const join = () => start({ topic: "closing", fetch: route, heartbeatTimeout: PATIENCE });
  const askWhileClosing = async ({ io, online }: Awaited<ReturnType<typeof start>>) => {
    await online();
    const open = hold("streams");
    const [, list] = await Promise.all([io.close(), online()]).finally(open);
    return list;
  };
  const [a, b] = [await join(), await join()];
  await expect(askWhileClosing(b)).rejects.toThrow(Closed);
  expect(await askWhileClosing(a)).toEqual([]);
});

test("idle namespaces write nothing", async () => {
  const options = { topic: "idle", ...FAST };
  const servers = await Promise.all([start(options), start(options)]);
  const events = overhear("idle", 20);
  for (const { io } of servers) for (let at = 0; at < 200; at++) io.of(`/${at}`);
  expect((await events).filter((event) => event.includes("nsp"))).toEqual([]);
});

test("a message is split until a proxy lets it pass, and later ones wait", async () => {
  const route: typeof fetch = async (url, init) =>
    typeof init?.body === "string" && init.body.length > 20_000
      ? new Response("", { status: 413 })
      : fetch(url, init);
  const [topic, onError] = ["proxy", vi.fn()];
  const [a, b] = await Promise.all([start({ topic, fetch: route, onError }), start({ topic })]);
  await a.meets(2);
  const items = ["first", '😀"\n'.repeat(30_000), "second", Buffer.alloc(50_000, 7), "last"];
  for (const item of items) a.chat.emit("news", item);
  await a.chat.timeout(PATIENCE).emitWithAck("who");
  expect([b.news, onError.mock.calls]).toEqual([items, []]);
});

test("a message comes once although a proxy has replaced its success by 413", async () => {
  const route: typeof fetch = async (url, init) => {
    const response = await fetch(url, init);
    if (typeof init?.body !== "string" || init.body.length < 20_000) return response;
    return new Response(await response.text().then(() => ""), { status: 413 });
  };
  const [topic, onError] = ["replaced", vi.fn()];
  const [a, b] = await Promise.all([start({ topic, fetch: route, onError }), start({ topic })]);
  await a.meets(2);
  const item = "x".repeat(30_000);
  a.chat.emit("news", item);
  await vi.waitUntil(() => b.news.length > 0, PATIENCE);
  await a.chat.timeout(PATIENCE).emitWithAck("who");
  expect(b.news).toEqual([item]);
});
