// The adapters' programs for `make test-faults`, each with two servers. A program reads the number
// of a step, and prints what the adapter has counted, which must be the same.
import assert from "node:assert/strict";
import { on, once } from "node:events";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

import express from "express";

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

/** The steps visit the two servers in turn. */
async function site(middleware, count) {
  const respond = (request, response) => response.json(count(request));
  const urls = await Promise.all(
    [0, 1].map(() => listen(createServer(express().use(middleware(), respond)))),
  );
  let cookie = "";
  return async (number) => {
    const response = await fetch(urls[number % 2], { headers: { cookie } });
    cookie = response.headers.get("set-cookie") ?? cookie;
    return response.text();
  };
}

const PROGRAMS = {
  async "express-session"() {
    const { default: session } = await import("express-session");
    const { InsiStore } = await import("insi/express-session");
    const options = { secret: "s", resave: false, saveUninitialized: false };
    return site(
      () => session({ ...options, store: new InsiStore() }),
      ({ session }) => (session.visits = (session.visits ?? 0) + 1),
    );
  },

  async "express-rate-limit"() {
    const { rateLimit } = await import("express-rate-limit");
    const { InsiStore } = await import("insi/express-rate-limit");
    return site(
      () => rateLimit({ limit: 1e6, windowMs: 3_600_000, store: new InsiStore() }),
      (request) => request.rateLimit.used,
    );
  },

  async "socket.io"() {
    const { Server } = await import("socket.io");
    const { io: dial } = await import("socket.io-client");
    const { createAdapter } = await import("insi/socket.io");
    const [sender, receiver] = [0, 1].map(
      () => new Server(createServer(), { adapter: createAdapter() }),
    );
    const socket = dial(await listen(receiver.httpServer), { transports: ["websocket"] });
    const news = on(socket, "news");
    while (!socket.connected || (await receiver.of("/").adapter.serverCount()) < 2)
      await setTimeout(20);
    return async (number) => {
      for (const part of "abc") await setTimeout(1, sender.emit("news", number, part));
      for (const part of "abc") assert.deepEqual((await news.next()).value, [number, part]);
      for (const io of [sender, receiver]) assert.equal(await io.of("/").adapter.serverCount(), 2);
      return number;
    };
  },
};

const step = await PROGRAMS[process.argv[2]]();
for await (const number of createInterface(process.stdin)) console.log(await step(number));
process.exit();
