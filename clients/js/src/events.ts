import { jsonField } from "./json.js";
import { tagOf } from "./options.js";
import { Stream, type StreamOptions } from "./stream.js";
import type { Transport } from "./net/transport.js";
import { decode, encode, isBytes } from "./value.js";

export interface TopicEvent {
  type: "event";
  topic: string;
  /**
   * What was published: any JSON value, or a Uint8Array for bytes that are not UTF-8. An integer
   * that a number would round is a bigint.
   */
  data: unknown;
  /** The place in the cluster's log. The events of a transaction share it. */
  index: number;
  emittedAt: Date;
  /** Pass it as `after` to resume after this event. */
  cursor: string;
}

/** Events with indexes from `from` to `to` may be missing, because no node retains them. */
export interface Gap {
  type: "gap";
  from: number;
  to: number;
  /** The cursor was ahead of the log, as after the cluster was set up again. */
  rewound: boolean;
  cursor: string;
}

/** The fields of a request that publishes bytes, or anything that JSON can hold. */
export function eventFields(topic: string, data: unknown): object {
  return { topic, ...(isBytes(data) ? encode({ data }) : { data: jsonField(data) }) };
}

type Frame =
  | { topic: string; data: unknown; encoding?: string; index: number; emitted_at: string }
  | { gap: { from: number; to: number }; rewound?: boolean };

function parse(frame: Frame, cursor = ""): TopicEvent | Gap {
  if ("gap" in frame) return { type: "gap", ...frame.gap, rewound: !!frame.rewound, cursor };
  const { topic, encoding, index } = frame;
  const data = typeof frame.data === "string" ? decode(frame.data, encoding) : frame.data;
  return { type: "event", topic, data, index, emittedAt: new Date(frame.emitted_at), cursor };
}

export function subscribe(
  transport: Transport,
  given: string | readonly string[],
  options: StreamOptions,
) {
  const topic = [given].flat();
  for (const one of topic) {
    if (Object(one) === one)
      throw new TypeError(`subscribe takes a string as topic, but got: ${tagOf(one)}`);
  }
  return new Stream(transport, "/events/stream", { topic, rewind: true }, options, parse);
}
