import { propagation, trace } from "@opentelemetry/api";
import { tracing } from "insi/otel";
import { expect, onTestFinished, test, vi } from "vitest";

import { client } from "./helpers.js";
import { startSdk } from "./sdk.js";

startSdk({ propagates: false });

function watchWarnings(): () => string {
  const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  return () => String(warn.mock.calls);
}

test("headers that are not valid are refused", async () => {
  const db = client();
  const full = Object.fromEntries(Array.from({ length: 32 }, (_, at) => [at, ""]));
  const names = [{ "": "v" }, { "\0": "v" }, { ...full, x: "" }];
  const values = [1, undefined, "é".repeat(4096), "\ud800"].map((value) => ({ value }));
  for (const headers of [new Map([["a", "b"]]), "a=b", ...names, ...values] as never[]) {
    await expect(db.queue("wrong headers").push("v", { headers })).rejects.toThrow(TypeError);
    expect(() => db.tx().publish("wrong headers", 1, { headers })).toThrow(TypeError);
  }
});

test("credentials in headers get a warning", async () => {
  const [queue, warnings] = [client().queue("credentials"), watchWarnings()];
  await queue.push("v", { headers: new Headers({ cookie: "c" }) });
  expect((await queue.pop())?.headers).toEqual({ cookie: "c" });
  expect(warnings()).toContain("has credentials");
});

test("a program's own setting named tracing gets a warning, as it did in 0.8.0", async () => {
  const warnings = watchWarnings();
  for (const tracing of [true, false, { url: "" }] as never[]) await client({ tracing }).get("k");
  expect(warnings()).toContain("insi/otel");
});

test("a propagator that throws fails no push and no pop", async () => {
  const [queue, warnings] = [client({ tracing: tracing() }).queue("odd headers"), watchWarnings()];
  const fail = () => {
    throw new URIError("malformed");
  };
  propagation.setGlobalPropagator({ inject: fail, extract: fail, fields: () => [] });
  onTestFinished(() => propagation.disable());
  await queue.push("v", { headers: { baggage: "a=%" } });
  expect((await queue.pop())?.headers).toEqual({ baggage: "a=%" });
  expect(warnings()).toContain("malformed");
});

test.each([{}, { orderKey: "k" }])("no request joins another call's trace: %j", async (options) => {
  const traceId = () => trace.getActiveSpan()?.spanContext().traceId;
  const strays: string[] = [];
  const queue = client({
    tracing: tracing(),
    fetch(url, init) {
      const body = init.body as string;
      if (url.endsWith("/queue/push") && !body.includes(traceId() ?? "")) strays.push(body);
      return fetch(url, init);
    },
  }).queue("busy");
  await queue.create();
  vi.useFakeTimers({ toFake: ["setTimeout"] }); // Only a response lets the last push leave.
  onTestFinished(() => void vi.useRealTimers());
  const push = () => queue.push(traceId() ?? "", options);
  const pushes = [];
  // The last one has to wait for the requests in flight.
  for (let left = options.orderKey ? 2 : 9; left > 0; left--) {
    pushes.push(trace.getTracer("test").startActiveSpan("request", push));
    await new Promise((resolve) => process.nextTick(resolve));
  }
  await Promise.all(pushes);
  expect(strays).toEqual([]);
});
