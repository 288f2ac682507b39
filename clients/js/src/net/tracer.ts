// What the library needs of a tracer. Only otel.ts knows OpenTelemetry.

import type { Stack } from "./stack.js";

/** Up to 32 texts that stay with a job. Names and values have up to 8 KiB together. */
export type JobHeaders = Readonly<Record<string, string>>;

export interface Operation {
  type: "push" | "publish" | "process" | "run" | "step";
  /** The name of a queue, a topic, a task or a step. */
  name: string;
  /** The job's own headers. */
  headers?: JobHeaders | undefined;
  job?: string | undefined;
  attempt?: number;
}

export interface Span {
  /** The headers that lead a consumer to this span. */
  context(): JobHeaders;
  /** Makes it the parent of the spans that the task begins. */
  run<Result>(task: () => Result): Result;
  /** Is called once at most. `job` is the id that a push has got. */
  end(outcome: { error: unknown } | { job?: string | undefined }): void;
}

/** `tracing()` of `insi/otel` makes one. */
export interface Tracer {
  start(operation: Operation): Span;
  /** Leaves the caller's trace, for work that outlasts the call. */
  background<Result>(task: () => Result): Result;
  /** Hides a request from HTTP instrumentation if it is routine, or belongs to no span. */
  request<Result>(isRoutine: boolean, send: () => Result): Result;
}

/** Polls with their reads of a lease, renewals, probes and streams; and pipelines, which are shared. */
const ROUTINE =
  /^\/(events\/stream|healthz|lock\/(acquire|renew)|ping|pipeline|queue\/(extend|list|pop)|readyz|watch)\b/;

export function tracedStack(stack: Stack, tracer: Tracer): Stack {
  return {
    ...stack,
    send: (node, request, sender) =>
      tracer.request(ROUTINE.test(request.path), () => stack.send(node, request, sender)),
  };
}

export const inBackground = <Result>(tracer: Tracer | undefined, task: () => Result): Result =>
  tracer ? tracer.background(task) : task();

/** Runs a task in a span, if there is one, and ends that. `jobOf` finds the id in the result. */
export function spanning<Result>(
  span: Span | undefined,
  task: () => Promise<Result>,
  jobOf?: (result: Result) => string | undefined,
): Promise<Result> {
  if (!span) return task();
  return span.run(task).then(
    (result) => {
      span.end({ job: jobOf?.(result) });
      return result;
    },
    (error: unknown) => {
      span.end({ error });
      throw error;
    },
  );
}
