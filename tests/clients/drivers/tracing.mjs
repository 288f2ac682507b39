// OpenTelemetry's SDK for the TypeScript driver, with automatic instrumentation of node:http.
import { createRequire } from "node:module";

import { context, propagation, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import * as sdk from "@opentelemetry/sdk-trace";
import { tracing } from "insi/otel";

import { startSdk } from "./node_modules/insi/test/sdk.ts";

const exporter = new sdk.InMemorySpanExporter();
const provider = new sdk.TracerProvider({
  spanProcessors: [new sdk.SimpleSpanProcessor({ exporter })],
});
startSdk({ provider });
new HttpInstrumentation().setTracerProvider(provider);
createRequire(import.meta.url)("http"); // An import alone would not patch it.

export const option = (mode) => tracing({ asChild: mode === "child" });

export function within({ name, tenant }, task) {
  const baggage = propagation.createBaggage({ tenant: { value: tenant } });
  const parent = propagation.setBaggage(context.active(), baggage);
  const run = (span) => task().finally(() => span.end());
  return provider.getTracer("driver").startActiveSpan(name, {}, parent, run);
}

export const current = () => ({
  span: trace.getActiveSpan()?.spanContext().spanId,
  tenant: propagation.getActiveBaggage()?.getEntry("tenant")?.value,
});

export async function spans() {
  const seconds = ([whole, nanos]) => whole + nanos / 1e9;
  await provider.forceFlush();
  return exporter.getFinishedSpans().map((span) => ({
    name: span.name,
    kind: SpanKind[span.kind].toLowerCase(),
    trace: span.spanContext().traceId,
    id: span.spanContext().spanId,
    parent: span.parentSpanContext?.spanId ?? null,
    links: span.links.map((link) => link.context.spanId),
    attributes: span.attributes,
    error: span.status.code === SpanStatusCode.ERROR ? (span.status.message ?? "") : null,
    start: seconds(span.startTime),
    end: seconds(span.endTime),
  }));
}
