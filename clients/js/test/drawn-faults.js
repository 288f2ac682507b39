// Three Socket.IO servers, with a visitor each, ask each other under drawn faults:
//
//     node drawn-faults.js SEED ROUNDS
//
// They use the Redis at REDIS_SOCKET, or else INSI with the adapter's defaults. No fault lasts long
// enough for a live server to count as gone. The answers are printed as JSON, and test_js.py
// compares them.
import { fork } from "node:child_process";
import { on, once } from "node:events";
import { createServer } from "node:http";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { draw } from "./draw.js";

const PATIENCE = 60_000;

/** A restarted server that waited for its predecessor would need 15 s. */
const FIRST_LIST = 10_000;

const NAMES = ["ada", "bob", "cy"];

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

// ---- a server

/** One client serves both the adapter and the program's own writes, as in the guide. */
async function open(port) {
  if (!process.env.REDIS_SOCKET) {
    const client = (await import("insi")).connect({ endpoints: `http://127.0.0.1:${port}` });
    return { client, adapter: (await import("insi/socket.io")).createAdapter({ client }) };
  }
  const { createClient } = await import("redis");
  const { createAdapter } = await import("@socket.io/redis-adapter");
  const dial = () => createClient({ socket: { host: "127.0.0.1", port } }).connect();
  const client = await dial();
  return { client, adapter: createAdapter(client, await dial(), { requestsTimeout: PATIENCE }) };
}

async function serve(name, port) {
  const { Server } = await import("socket.io");
  const { client, adapter } = await open(port);
  const io = new Server(createServer(), { adapter });
  io.on("who", (reply) => reply(name));
  const online = async (target) =>
    (await target.fetchSockets()).map(({ handshake }) => handshake.auth.name);
  const commands = {
    listen: () => listen(io.httpServer),
    list: () => online(io.timeout(FIRST_LIST)),
    block: (ms) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms),
    async write(count) {
      await Promise.all(Array.from({ length: count }, (_, at) => client.set(`key/${at}`, name)));
    },
    ask(sizes) {
      for (const size of sizes) io.emit("news", "x".repeat(size));
      const requests = [online(io), io.timeout(PATIENCE).emitWithAck("who")];
      requests.push(io.serverSideEmitWithAck("who").then((others) => [name, ...others]));
      return Promise.all(requests.map((request) => request.then((names) => names.sort())));
    },
  };
  process.on("disconnect", () => process.exit());
  process.on("message", async ({ id, command, value }) => {
    const result = await Promise.resolve(commands[command](value)).catch(String);
    process.send({ id, result });
  });
  process.send({});
}

// ---- its surroundings

/** A way to the database. It can delay or hold what passes, but loses nothing. */
async function openLink() {
  const { REDIS_SOCKET: path, INSI_ENDPOINT } = process.env;
  const target = path ? { path } : { host: "127.0.0.1", port: +new URL(INSI_ENDPOINT).port };
  const link = { delay: 0, outage: undefined };
  const relay = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ ...target, noDelay: true });
    for (const from of [near, far]) {
      const to = from === near ? far : near;
      let last;
      const pass = (work) => {
        const delay = from === near && link.delay > 0 && sleep(link.delay);
        last = Promise.all([last, link.outage, delay]).then(work);
      };
      from.on("data", (bytes) => pass(() => to.write(bytes)));
      from.on("close", () => pass(() => to.end())).on("error", () => undefined);
    }
  });
  return Object.assign(link, { port: await listen(relay) });
}

let calls = 0;

async function start(name, link) {
  const child = fork(fileURLToPath(import.meta.url), [name, link.port]);
  await once(child, "message");
  async function call(command, value) {
    const [id, replies] = [++calls, on(child, "message")];
    child.send({ id, command, value });
    for await (const [reply] of replies) if (reply.id === id) return reply.result;
  }
  const { io: dial } = await import("socket.io-client");
  const options = { transports: ["websocket"], reconnection: false, auth: { name } };
  const visitor = dial(`http://127.0.0.1:${await call("listen")}`, options);
  const news = [];
  visitor.on("news", ({ length }) => news.push(length)).on("who", (reply) => reply(name));
  await new Promise((resolve, reject) =>
    visitor.on("connect", resolve).on("connect_error", reject),
  );
  return { name, link, child, call, news };
}

// ---- the draw

async function run(seed, rounds) {
  const below = draw(seed);
  const servers = await Promise.all(NAMES.map(async (name) => start(name, await openLink())));
  for (const { call } of servers) while ((await call("list")).length !== NAMES.length);

  function cut(links, ms) {
    const outage = sleep(ms);
    for (const link of links) link.outage = Promise.all([link.outage, outage]);
    return outage;
  }
  const faults = {
    async restart(at, strength) {
      const { name, link, child } = servers[at];
      child.kill(strength < 0.5 ? "SIGTERM" : "SIGKILL");
      await once(child, "exit");
      servers[at] = await start(name, link);
      return [await servers[at].call("list")].flat().sort();
    },
    block: (at, strength) => servers[at].call("block", 9000 * strength),
    async bulk(at, strength) {
      const { link, call } = servers[at];
      link.delay = 200;
      const failure = await call("write", Math.ceil(4000 * strength));
      link.delay = 0;
      return failure;
    },
    partition: (at, strength) => cut([servers[at].link], 8000 * strength),
    outage: (_, strength) =>
      cut(
        servers.map(({ link }) => link),
        10_000 * strength,
      ),
  };

  const [kinds, first, report] = [Object.keys(faults), below(5), []];
  for (let round = 0; round < rounds; round++) {
    // The kinds take turns, and each meets a drawn one at another server.
    const at = below(3);
    const drawn = [
      [kinds[(first + round) % kinds.length], at, 0.5 + below(50) / 100],
      [kinds[below(kinds.length)], (at + 1 + below(2)) % 3, below(100) / 100],
    ];
    const [asker, pause] = [below(3), below(2000)];
    const sizes = Array.from({ length: 20 }, () => below(2 ** below(20)));
    const outcomes = [];
    // A restart ends first, because only then is it clear which visitors are online.
    for (const [kind, ...how] of drawn) {
      if (kind === "restart") outcomes.push(await faults[kind](...how));
    }
    for (const [kind, ...how] of drawn) if (kind !== "restart") outcomes.push(faults[kind](...how));
    await sleep(pause);
    const answers = await servers[asker].call("ask", sizes);
    const news = servers.map(({ news }) => news.splice(0));
    report.push({ drawn, asker, sizes, answers, news, outcomes: await Promise.all(outcomes) });
  }
  // A server that outlived its link would print errors after the report.
  for (const { child } of servers) child.kill("SIGKILL");
  return report;
}

const [first, second] = process.argv.slice(2);
if (process.send) {
  await serve(first, Number(second));
} else {
  const report = JSON.stringify(await run(Number(first), Number(second)));
  process.stdout.write(`\n${report}\n`, () => process.exit());
}
