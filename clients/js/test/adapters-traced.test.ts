// What an adapter does in the background belongs to no trace, whichever call has begun it.
import { createServer } from "node:http";

import { trace } from "@opentelemetry/api";
import {
  InMemorySpanExporter,
  SimpleSpanProcessor,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import type { Client } from "insi";
import { KeyvInsi } from "insi/keyv";
import { tracing } from "insi/otel";
import { createAdapter } from "insi/socket.io";
import { Server } from "socket.io";
import { expect, onTestFinished, test, vi } from "vitest";

import { client } from "./helpers.js";
import { startSdk } from "./sdk.js";

startSdk();

const inRequest = <Result>(task: () => Result) =>
  trace.getTracer("test").startActiveSpan("request", task);

/** A client, and for each of its requests to this path, whether it was part of a trace. */
function watch(path: string, send: typeof fetch = fetch) {
  const traced: boolean[] = [];
  const db = client({
    tracing: tracing(),
    fetch(url, init) {
      if (url.endsWith(path)) traced.push(!!trace.getActiveSpan());
      return send(url, init);
    },
  });
  return { db, traced };
}

test("the heartbeats and messages of a Socket.IO server that a request has started", async () => {
  const { db, traced } = watch("/events");
  const adapter = createAdapter({ client: db, topic: "traced", heartbeatInterval: 20 });
  const io = inRequest(() => new Server(createServer(), { adapter }));
  onTestFinished(() => io.close());
  await vi.waitUntil(() => traced.length >= 3, 60_000);
  await inRequest(() => io.fetchSockets());
  expect(traced).not.toContain(true);
});

test("the repetitions of a failed deletion", async () => {
  const refuse = () => Promise.resolve(new Response("", { status: 403 }));
  const { db, traced } = watch("/cache/delete", refuse);
  await expect(inRequest(() => new KeyvInsi({ client: db }).delete("k"))).rejects.toThrow("403");
  await vi.waitUntil(() => traced.length > 0, 60_000);
  expect(traced).not.toContain(true);
});

/** The spans of a task, whose client has its own provider. */
async function spansOf(task: (db: Client) => Promise<unknown>) {
  const exporter = new InMemorySpanExporter();
  const spanProcessors = [new SimpleSpanProcessor({ exporter })];
  const tracerProvider = new TracerProvider({ spanProcessors });
  await task(client({ tracing: tracing({ tracerProvider }) }));
  await tracerProvider.forceFlush();
  return exporter.getFinishedSpans();
}

test("spans go to the provider that is given", async () => {
  const spans = await spansOf((db) => db.publish("news", 1));
  expect(spans.map(({ name }) => name)).toEqual(["publish news"]);
});

test("a span has both errors of a SuppressedError", async () => {
  const [, attempt] = await spansOf(async (db) => {
    await db.queue("suppressed").push("x");
    const error = new SuppressedError(new Error("cannot close"), new Error("declined"));
    await (await db.queue("suppressed").pop())?.nack({ error });
  });
  const messages = attempt?.events.map(({ attributes }) => attributes?.["exception.message"]);
  expect([attempt?.status.message, messages]).toEqual(["declined", ["declined", "cannot close"]]);
});
