// Memory must not grow with the number of calls, or with the size of a blob.
import { Readable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { expect, test } from "vitest";

import { client, serve } from "./helpers.js";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

async function bytesInUse(): Promise<number> {
  // Finalizers run between two collections.
  for (let round = 0; round < 3; round++) {
    collectGarbage();
    await setImmediate();
  }
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

test("calls leave nothing behind in a client or a signal that lives on", async () => {
  const body = JSON.stringify({
    index: 1,
    fence: 1,
    ttl: 30,
    items: [{ id: "1", value: "", lease: 30 }],
  });
  const db = client({ fetch: () => Promise.resolve(new Response(body)) });
  const queue = db.queue("q", { lease: 30 });
  const { signal } = new AbortController();
  async function call(rounds: number): Promise<number> {
    for (let round = 0; round < rounds; round++) {
      await (await db.lock("l", { signal })).release({ signal });
      await (await queue.pop({ signal }))?.ack({ signal });
    }
    return bytesInUse();
  }
  const before = await call(1500);
  expect(((await call(1500)) - before) / 6000, "bytes a call").toBeLessThan(100);
});

test("a stream still ends after fetch's hold on its signal was collected", async () => {
  const endpoints = await serve((_, response) => {
    response.setHeader("content-type", "text/event-stream").write("id: 1\n\n");
  });
  const stream = await client({ endpoints }).subscribe("t").ready();
  const next = stream.next();
  await bytesInUse();
  await stream.return();
  expect((await next).done).toBe(true);
});

test("a blob passes through in both directions", async () => {
  const [piece, pieces] = [2 ** 20, 128];
  const used: number[] = [];
  async function* content() {
    for (let count = 0; count < pieces; count++) yield Buffer.alloc(piece, 1);
    used.push(await bytesInUse());
  }
  const endpoints = await serve((request, response) => {
    if (request.method === "GET") {
      response.setHeader("content-length", piece * pieces);
      Readable.from(content(), { objectMode: false }).pipe(response);
    } else request.resume().on("end", () => response.end('{"index":1}'));
  });
  const db = client({ endpoints });
  const before = await bytesInUse();

  await db.blobs.put("b", content());
  let received = 0;
  for await (const { length } of (await db.blobs.get("b"))?.body ?? []) received += length;

  expect(received).toBe(piece * pieces);
  await expect.poll(() => used, { timeout: 30_000 }).toHaveLength(2); // The server measures last.
  expect(Math.max(...used) - before).toBeLessThan((piece * pieces) / 4);
});
