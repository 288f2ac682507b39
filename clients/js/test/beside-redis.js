// Small programs, written as the frameworks' tutorials write them. They run on the Redis at
// REDIS_SOCKET, or else on INSI. Their results are printed as JSON, and test_js.py compares them.
import { fork } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import express from "express";
import * as limits from "express-rate-limit";
import session from "express-session";
import { Server } from "socket.io";
import { io as dial } from "socket.io-client";

const rateLimit = limits.rateLimit ?? limits.default;

const PATIENCE = 60_000;

async function onRedis(path) {
  const { createClient } = await import("redis");
  const { RedisStore: Sessions } = await import("connect-redis");
  const { RedisStore: Rates } = await import("rate-limit-redis");
  const { createAdapter } = await import("@socket.io/redis-adapter");
  const open = () => createClient({ socket: { path } }).connect();
  const client = await open();
  return {
    sessions: (prefix) => new Sessions({ client, prefix }),
    rates: (prefix) => new Rates({ prefix, sendCommand: (...words) => client.sendCommand(words) }),
    adapter: async (key) =>
      createAdapter(await open(), await open(), { key, requestsTimeout: PATIENCE }),
  };
}

async function onInsi() {
  const { InsiStore: Sessions } = await import("insi/express-session");
  const { InsiStore: Rates } = await import("insi/express-rate-limit");
  const { createAdapter } = await import("insi/socket.io");
  return {
    sessions: (prefix) => new Sessions({ prefix }),
    rates: (prefix) => new Rates({ prefix }),
    adapter: async (topic) => createAdapter({ topic, requestsTimeout: PATIENCE }),
  };
}

const { sessions, rates, adapter } = await (process.env.REDIS_SOCKET
  ? onRedis(process.env.REDIS_SOCKET)
  : onInsi());

async function listen(server) {
  server.keepAliveTimeout = PATIENCE;
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

async function until(test) {
  while (!(await test())) await sleep(10);
}

/** A function that visits a path with the cookie of the first visit. */
async function browser(app) {
  const site = await listen(createServer(app));
  const cookie = (await fetch(site)).headers.get("set-cookie")?.split(";")[0] ?? "";
  return (path) => fetch(site + path, { headers: { cookie } });
}

async function server(topic, options) {
  const io = new Server(createServer(), { adapter: await adapter(topic), ...options });
  return Object.assign(io, { url: await listen(io.httpServer) });
}

/** A client that collects its events in `got`, and acknowledges them with its name. */
async function visitor({ url }, name, namespace = "/") {
  const options = { transports: ["websocket"], forceNew: true, auth: { name } };
  const socket = Object.assign(dial(url + namespace, options), { got: [] });
  socket.onAny((...event) => {
    if (typeof event.at(-1) === "function") event.pop()(name);
    else socket.got.push(event);
  });
  await new Promise((resolve) => socket.on("connect", resolve));
  return socket;
}

const online = async (target) =>
  (await target.timeout(PATIENCE).fetchSockets()).map((one) => one.handshake.auth.name).sort();

/** Resolves when all visitors have received what was sent before. */
const rollCall = async (target) => (await target.timeout(PATIENCE).emitWithAck("who")).sort();

/** Two servers that know each other, with Ada at the first and Bob at the second. */
async function pair(topic, options) {
  const [one, two] = await Promise.all([server(topic, options), server(topic, options)]);
  const [ada, bob] = await Promise.all([visitor(one, "ada"), visitor(two, "bob")]);
  for (const io of [one, two]) await until(async () => (await online(io)).length === 2);
  return { one, two, ada, bob };
}

const PROGRAMS = {
  async "the page after a redirect"(name) {
    const options = { secret: "s", resave: false, saveUninitialized: true };
    const app = express().use(session({ ...options, store: sessions(name) }));
    app.get("/", (request, response) => response.send(request.session.user ?? "nobody"));
    app.get("/login", ({ session }, response) => ((session.user = "ada"), response.redirect("/")));
    app.get("/logout", ({ session }, response) => (delete session.user, response.redirect("/")));
    app.get("/destroy", ({ session }, response) => (session.destroy(), response.redirect("/")));
    const [visit, pages] = [await browser(app), []];
    for (const path of [...Array(20).fill(["/login", "/logout"]).flat(), "/login", "/destroy"]) {
      pages.push(await (await visit(path)).text());
    }
    return pages;
  },

  async "a store's calls that nobody awaits"(name) {
    const [store, seen] = [sessions(name), []];
    for (let round = 0; round < 20; round++) {
      const reads = [store.get("id")];
      store.set("id", { round });
      reads.push(store.get("id"));
      store.touch("id", {});
      store.set("id", { round, again: true });
      await sleep(round % 3);
      store.destroy("id");
      seen.push(await Promise.all([...reads, store.get("id"), store.length()]));
    }
    return seen;
  },

  async "a store's promises and callbacks"(name) {
    const [store, long] = [sessions(name), "x".repeat(600)];
    const call = (method, ...words) =>
      new Promise((resolve) => store[method](...words, (...outcome) => resolve(outcome)));
    for (const id of ["ada", "bob", long]) await store.set(id, { cookie: {} });
    await store.set("bob", { cookie: { expires: new Date(0) } });
    const all = (await store.all()).sort((a, b) => a.id.length - b.id.length);
    const seen = [all, (await store.ids()).sort(), await store.length(), await store.get("bob")];
    await store.destroy(long);
    seen.push(await call("get", "ada"), await call("ids"), await call("destroy", "none"));
    await store.clear();
    return [...seen, await call("all"), await call("length")];
  },

  async "a limit for failed logins"(name) {
    const limiter = rateLimit({
      store: rates(name),
      max: 3,
      windowMs: 600_000,
      skipSuccessfulRequests: true,
      keyGenerator: () => "ada",
    });
    const app = express();
    app.get("/reset", (_, response) => (limiter.resetKey("ada"), response.end()));
    app.get("/:status", limiter, ({ params }, response) => response.sendStatus(+params.status));
    const [visit, seen] = [await browser(app), []];
    for (const path of [...Array(20).fill(200), 401, 200, 401, 401, 200, "reset", 200]) {
      const { status, headers } = await visit(`/${path}`);
      seen.push([status, headers.get("x-ratelimit-remaining")]);
    }
    const burst = await Promise.all(Array.from({ length: 10 }, () => visit("/401")));
    return [seen, burst.map(({ status }) => status).sort()];
  },

  async "a server's own sockets see its calls at once"(name) {
    const { one, ada } = await pair(name);
    const [socket, batch] = [one.sockets.sockets.get(ada.id), [1, 2]];
    socket.join("room");
    one.to("room").emit("farewell");
    socket.leave("room");
    one.to("room").emit("for members");
    socket.join("room");
    one.to("room").emit("first", batch);
    batch.length = 0;
    socket.emit("second");
    await rollCall(one);
    return ada.got;
  },

  async "rooms and disconnections span the servers"(name) {
    const { one, two, ada, bob } = await pair(name);
    one.socketsJoin("room");
    await rollCall(one); // With Redis, even this server's sockets join a moment later.
    const seen = [await online(one.in("room"))];
    one
      .to("room")
      .except(ada.id)
      .emit("for Bob", Buffer.of(1), { at: new Date(0) });
    one.local.emit("for Ada");
    one.in(bob.id).socketsLeave("room");
    seen.push(await online(one.in("room")), await rollCall(one), await rollCall(two.to("none")));
    const [remote] = await one.in(bob.id).timeout(PATIENCE).fetchSockets();
    seen.push(await new Promise((done) => remote.timeout(PATIENCE).emit("who", (_, r) => done(r))));
    remote.disconnect();
    return [...seen, await online(one), ada.got, bob.got];
  },

  async "a new namespace and a new server find everybody"(name) {
    const { one, two } = await pair(name);
    const lists = [];
    for (const io of [one, two]) {
      io.of(/^\/\d$/).on("connection", async ({ nsp }) => lists.push(await online(nsp)));
    }
    for (const [at, io] of [one, two].entries()) {
      await visitor(io, `guest ${at}`, "/1");
      await until(() => lists.length > at);
    }
    const three = await server(name);
    return [lists, await online(three), await rollCall(three), await rollCall(one.of("/1"))];
  },

  async "servers ask each other"(name) {
    const { one, two } = await pair(name);
    const notes = [];
    two.on("note", (note) => notes.push(note)).on("double", (n, reply) => reply(2 * n));
    one.serverSideEmit("note", { n: 1 });
    const answers = await one.serverSideEmitWithAck("double", 21);
    return [notes, answers, await one.of("/only-here").serverSideEmitWithAck("double", 1)];
  },

  async "large messages"(name) {
    const { one, two, bob } = await pair(name);
    two.sockets.sockets.get(bob.id).data.profile = "é".repeat(3_000_000);
    one.to(bob.id).emit("file", Buffer.alloc(5_000_000, "insi"));
    one.to(bob.id).emit("sent");
    const [{ data }] = await one.in(bob.id).timeout(PATIENCE).fetchSockets();
    await rollCall(one);
    const [[, file], next] = bob.got;
    return [data.profile.length, file.equals(Buffer.alloc(5_000_000, "insi")), next];
  },

  async "connectionStateRecovery adds nothing to events"(name) {
    const { one, ada, bob } = await pair(name, { connectionStateRecovery: {} });
    one.emit("news", 1);
    await rollCall(one);
    return [ada.got, bob.got];
  },

  async "the last server asks who is left while it closes"(name) {
    const io = await server(name);
    const left = new Promise((resolve) => {
      io.on("connection", (socket) => socket.on("disconnect", () => resolve(online(io))));
    });
    await visitor(io, "ada");
    await io.close();
    return left;
  },

  async "a server is killed"(name) {
    const io = await server(name);
    await visitor(io, "ada");
    const other = fork(fileURLToPath(import.meta.url), [name]);
    await until(async () => (await online(io)).length === 2);
    other.kill("SIGKILL");
    await once(other, "exit");
    await until(async () => (await io.sockets.adapter.serverCount()) === 1);
    return [await online(io), await rollCall(io)];
  },
};

if (process.send) {
  process.on("disconnect", () => process.exit());
  await visitor(await server(process.argv[2]), "bob");
} else {
  const run = async ([name, program]) => [name, await program(`${name}/`)];
  const results = Object.fromEntries(await Promise.all(Object.entries(PROGRAMS).map(run)));
  const text = JSON.stringify(results, (_, value) => value ?? null);
  process.stdout.write(`\n${text}\n`, () => process.exit());
}
