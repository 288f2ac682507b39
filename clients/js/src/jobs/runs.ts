// The past runs of a queue with `keepRuns`.

import { JobPayload, type Untyped } from "./data.js";
import type { JobHeaders } from "../net/tracer.js";
import type { CallOptions, Transport } from "../net/transport.js";
import { failureOf } from "./tries.js";
import { decode, type Value } from "../value.js";

export interface RunsOptions extends CallOptions {
  /** Only the runs of the job with this id. For those of all jobs, leave it out. */
  job?: string | undefined;
}

export type Outcome =
  "failed" | "completed" | "restarted" | "dead" | "expired" | "removed" | "moved" | "cancelled";

/** A step or a signal in the journal of a past run. */
export interface RunEntry {
  step: string | undefined;
  signal: string | undefined;
  /** The first line of an error, for the steps `#try N NAME` and `#failed NAME`. */
  error: string | undefined;
  /** No wait has taken this signal. */
  unread: boolean;
}

type RunBody = Pick<Run, "job" | "outcome" | "attempt" | "consumer" | "error" | "held" | "age"> & {
  ended_ago: number;
  value?: string;
  preview?: string;
  encoding?: string;
  bytes: number;
  priority?: number;
  order_key?: string;
  fair_key?: string;
  headers?: JobHeaders;
  journal?: { step?: string; signal?: string; value?: string; unread?: boolean }[];
};

/** The record that an attempt has failed, or that a job has left its queue. */
export class Run<Data = Untyped> extends JobPayload<Value | undefined, Data> {
  /** The job's id. */
  readonly job: string;
  readonly outcome: Outcome;
  /** 0 if the job was never popped. */
  readonly attempt: number;
  readonly consumer: string | undefined;
  readonly error: string | undefined;
  /** The seconds since the run's end. */
  readonly endedAgo: number;
  /** The seconds from the pop to the end, if that is known. */
  readonly held: number | undefined;
  /** The seconds since the push, if that is known. */
  readonly age: number | undefined;
  /** The beginning of the value, if it was kept in place of `value` and `headers`. */
  readonly preview: Value | undefined;
  /** The bytes of the whole value. */
  readonly size: number;
  readonly priority: number;
  readonly orderKey: string | undefined;
  readonly fairKey?: string | undefined;
  readonly headers: JobHeaders;
  /** The newest steps and signals of a job that has left or restarted. */
  readonly journal: RunEntry[];

  /** @internal */
  constructor(body: RunBody) {
    super(body.value && decode(body.value, body.encoding));
    this.job = body.job;
    this.outcome = body.outcome;
    this.attempt = body.attempt;
    this.consumer = body.consumer;
    this.error = body.error;
    this.endedAgo = body.ended_ago;
    this.held = body.held;
    this.age = body.age;
    this.preview = body.preview && decode(body.preview, body.encoding);
    this.size = body.bytes;
    this.priority = body.priority ?? 0;
    this.orderKey = body.order_key;
    this.fairKey = body.fair_key;
    this.headers = body.headers ?? {};
    this.journal = (body.journal ?? []).map(({ step, signal, value, unread = false }) => {
      return { step, signal, error: value && failureOf(value).message, unread };
    });
  }
}

export async function* listRuns<Data>(transport: Transport, key: string, options?: RunsOptions) {
  const query = { key, job: options?.job };
  for await (const body of transport.list<RunBody>("/queue/runs", query, options)) {
    yield new Run<Data>(body);
  }
}

export async function oldestRun(transport: Transport, key: string, options?: CallOptions) {
  const query = { key, limit: 1 };
  return (await transport.read<{ oldest?: number }>("/queue/runs", query, options)).oldest;
}
