// node dead-connection.js WAY PORT CA: reaches a node over TLS through fetch, in one of the ways
// below, while a firewall forgets the open connections.
import assert from "node:assert/strict";
import { subscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { setDefaultCACertificates } from "node:tls";

import { connect } from "insi";

const [way, port, caFile] = process.argv.slice(2);
const ca = readFileSync(caFile, "utf8");

const remembered = new Set();
let connections = 0;

function forward(near) {
  const far = net.connect(port, "127.0.0.1");
  remembered.add(near);
  connections++;
  near.on("error", () => {}).on("data", (bytes) => remembered.has(near) && far.write(bytes));
  far.on("error", () => {}).on("data", (bytes) => remembered.has(near) && near.write(bytes));
}

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${server.address().port}`;
}

const plain = fetch;
await plain("data:,"); // This creates the global dispatcher.
const DISPATCHER = Symbol.for("undici.globalDispatcher.2");
// Only this one trusts the node, so a call fails if the library replaces it.
const dispatcher = new globalThis[DISPATCHER].constructor({ connect: { ca } });
const own = (url, init) => plain(url, { dispatcher, ...init });

const options = { endpoints: `https://${await listen(net.createServer(forward))}`, onError() {} };
await {
  option() {
    setDefaultCACertificates([ca]);
    options.fetch = fetch;
  },
  own: () => (options.fetch = own),
  wrapper: () => (globalThis.fetch = own),
  dispatcher: () => (globalThis[DISPATCHER] = dispatcher),
  async proxy() {
    const proxy = http.createServer().on("connect", (_, socket) => {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      forward(socket);
    });
    setDefaultCACertificates([ca]);
    http.setGlobalProxyFromEnv({ https_proxy: `http://${await listen(proxy)}` });
    // Only the proxy leads from there to the node.
    options.endpoints = `https://${await listen(net.createServer((socket) => socket.destroy()))}`;
  },
}[way]();

let streams = 0;
subscribe("http2.client.stream.created", () => streams++);
const db = connect(options);
await db.set("k", "1");
assert.ok(streams > 0, "fetch speaks HTTP/2");

/** Forgets the connections, and checks that `fail` makes the very next attempt leave them. */
async function recoversAfter(fail) {
  remembered.clear();
  await assert.rejects(fail());
  const before = streams;
  await db.set("k", "2");
  assert.equal(streams - before, 1);
}
await recoversAfter(() => db.get("k", { signal: AbortSignal.timeout(300) }));
await recoversAfter(() => connect({ ...options, timeout: 0.3 }).get("k"));

// An abort fails no other request of a sound connection.
const events = await db.subscribe("news").ready();
await (await db.subscribe("other").ready()).return();
const [before, known] = [streams, connections];
await db.publish("news", "hello");
assert.equal((await events.next()).value.data, "hello");
assert.deepEqual([streams - before, connections - known], [1, 1]);
process.exit(0);
