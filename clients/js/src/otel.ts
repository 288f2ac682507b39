// Traces with OpenTelemetry: `connect({ tracing: tracing() })`.

import { context, createContextKey, propagation, ROOT_CONTEXT } from "@opentelemetry/api";
import { SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import type { Attributes, Context, Link, TracerProvider } from "@opentelemetry/api";
import type { Span as OtelSpan, TextMapGetter } from "@opentelemetry/api";

import { pickOptions, warnOnce } from "./options.js";
import { errorsIn } from "./suppressed.js";
import type { JobHeaders, Operation, Span, Tracer } from "./net/tracer.js";

export interface TracingOptions {
  /** Makes the span of an attempt a child of its push, so both are in one trace. It is linked anyway. */
  asChild?: boolean | undefined;
  /** Default: the global one. */
  tracerProvider?: TracerProvider | undefined;
}

const KINDS = {
  push: SpanKind.PRODUCER,
  publish: SpanKind.PRODUCER,
  process: SpanKind.CONSUMER,
  run: SpanKind.INTERNAL,
  step: SpanKind.INTERNAL,
};

/** What `suppressTracing` of the SDK sets. The API has no function for it. */
const SUPPRESS = createContextKey("OpenTelemetry SDK Context Key SUPPRESS_TRACING");

/** Headers and baggage may have any text, and some make a propagator throw. */
function despitePropagator<Result>(call: () => Result): Result | undefined {
  try {
    return call();
  } catch (error) {
    warnOnce("cannot pass on the context of a trace:", String(error));
    return undefined;
  }
}

/** Propagators expect HTTP's rules: those for X-Ray spell their header differently. */
const ANY_CASE: TextMapGetter<JobHeaders> = {
  keys: Object.keys,
  get: (headers, key) =>
    headers[key] ??
    Object.entries(headers).find(([name]) => name.toLowerCase() === key.toLowerCase())?.[1],
};

const extract = (values: Context, headers: JobHeaders) =>
  despitePropagator(() => propagation.extract(values, headers, ANY_CASE)) ?? values;

function linksTo(values: Context): Link[] {
  const context = trace.getSpanContext(values);
  return context && trace.isSpanContextValid(context) ? [{ context }] : [];
}

function attributesOf({ type, name, job, attempt }: Operation): Attributes {
  const ofJob = {
    ...(job && { "messaging.message.id": job }),
    ...(attempt && { "messaging.insi.attempt": attempt }),
  };
  if (type === "run" || type === "step") return ofJob;
  return {
    "messaging.system": "insi",
    "messaging.operation.name": type,
    "messaging.operation.type": type === "process" ? "process" : "send",
    "messaging.destination.name": name,
    ...ofJob,
  };
}

/** Anything can be thrown. */
function recordError(span: OtelSpan, thrown: unknown): void {
  const errors = errorsIn(thrown);
  const [error] = errors;
  const isError = error instanceof Error;
  const message = isError ? error.message : typeof error === "string" ? error : "";
  span.setAttribute("error.type", isError ? error.name : "_OTHER");
  span.setStatus({ code: SpanStatusCode.ERROR, message });
  for (const one of errors) if (one instanceof Error) span.recordException(one);
}

function spanOf(span: OtelSpan, parent: Context, hasOwnContext: boolean): Span {
  const values = trace.setSpan(parent, span);
  return {
    context() {
      const headers: Record<string, string> = {};
      despitePropagator(() => propagation.inject(values, headers));
      if (hasOwnContext) delete headers.tracestate; // It belongs to the caller's traceparent.
      return headers;
    },
    run: (task) => context.with(values, task),
    end(outcome) {
      if ("error" in outcome) recordError(span, outcome.error);
      else if (outcome.job) span.setAttribute("messaging.message.id", outcome.job);
      span.end();
    },
  };
}

/** Makes spans for pushes, publishes, attempts and steps, with the program's global propagator. */
export function tracing(options: TracingOptions = {}): Tracer {
  const names = ["asChild", "tracerProvider"];
  const {
    asChild,
    tracerProvider = trace,
  }: { asChild?: boolean; tracerProvider?: TracerProvider } = pickOptions(
    `tracing({ ${names.join(", ")} })`,
    options,
    names,
  );
  const tracer = tracerProvider.getTracer("insi");
  return {
    start(operation) {
      const { type, name, headers } = operation;
      const around = context.active();
      const links = headers ? linksTo(extract(ROOT_CONTEXT, headers)) : [];
      let parent = around;
      if (headers && type === "process") {
        parent = extract(around, headers); // It also has the producer's baggage.
        const outer = trace.getSpan(around);
        if (!asChild) parent = outer ? trace.setSpan(parent, outer) : trace.deleteSpan(parent);
        else if (links.length > 0) links.push(...linksTo(around));
      }
      const details = { kind: KINDS[type], attributes: attributesOf(operation), links };
      const hasOwnContext = links.length > 0 && headers?.traceparent !== undefined;
      return spanOf(tracer.startSpan(`${type} ${name}`, details, parent), parent, hasOwnContext);
    },
    background: (task) => context.with(ROOT_CONTEXT, task),
    request(isRoutine, send) {
      const active = context.active();
      const isHidden = isRoutine || linksTo(active).length === 0;
      return isHidden ? context.with(active.setValue(SUPPRESS, true), send) : send();
    },
  };
}
