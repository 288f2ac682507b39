// Fan-out and fan-in. The libraries of all languages share these keys and headers.
//
// Each part has a marker: a value that only the part's ack deletes. The marker's key is also the
// part's order key. So a part has failed if its marker exists, and its queue has no job with that key.

import { BatchTooLarge } from "../errors.js";
import type { Job } from "./job.js";
import { randomName, type CallOptions, type Transport } from "../net/transport.js";
import { entryOf, isBytes, type Entry, type EntryBody, type Value } from "../value.js";

/** A transaction has up to 1000 calls. */
const MOST_PARTS = 990;

export const PART_HEADER = "insi-part";
const PREFIX_HEADER = "insi-parts";
const QUEUE_HEADER = "insi-parts-queue";

const PREFIX = /^\/parts\/[\da-f]{32}\/$/;
const MARKER = /^\/parts\/[\da-f]{32}\/\d{3}$/;

/** The markers of a new fan-out, and the headers of its final job. */
export function plan(queue: string, values: Iterable<Value>) {
  if (typeof values === "string" || isBytes(values)) {
    throw new TypeError("fanOut takes a list of values, not a single one");
  }
  const prefix = `${queue}/parts/${randomName()}/`;
  const keyOf = (at: number) => prefix + String(at).padStart(3, "0");
  const markers = [...values].map((value, at) => ({ key: keyOf(at), value }));
  if (markers.length > MOST_PARTS) {
    throw new BatchTooLarge(`a fan-out has up to ${MOST_PARTS} parts, not ${markers.length}`);
  }
  return { markers, headers: { [PREFIX_HEADER]: prefix, [QUEUE_HEADER]: queue } };
}

/** A producer must not make a worker read or delete any other keys. */
const hasForm = (key: string, queue: string, form: RegExp) =>
  key.startsWith(queue) && form.test(key.slice(queue.length));

/** The key that a job's ack deletes. In another queue, such as its dead letters', it has none. */
export const markerOf = ({ queue, orderKey, headers }: Job): string | undefined =>
  orderKey && PART_HEADER in headers && hasForm(orderKey, queue, MARKER) ? orderKey : undefined;

export async function fanIn(
  transport: Transport,
  job: Job,
  options: CallOptions | undefined,
): Promise<Entry[] | undefined> {
  const { [PREFIX_HEADER]: prefix = "", [QUEUE_HEADER]: queue } = job.headers;
  if (!queue || !hasForm(prefix, queue, PREFIX)) {
    throw new TypeError("fanIn needs the final job of a fan-out");
  }
  async function findJob(query: { key: string; order_key?: string; job?: string | undefined }) {
    const fields = { ...query, values: false };
    const first = await transport.pages<{ age: number }>("/queue/items", fields, options, 1).next();
    return first.done ? undefined : first.value;
  }
  const list = <Item>(more: object) =>
    transport.pages<Item>("/iterate/prefix", { prefix, ...more }, options);

  // The last part usually ends last.
  for await (const key of list<string>({ reverse: true })) {
    if (!(await findJob({ key: queue, order_key: key }))) continue;
    const age = (await findJob({ key: job.queue, job: job.id }))?.age ?? 0;
    await job.postpone(Math.min(0.5 + age / 20, 30), options);
    return undefined;
  }
  // A part may have succeeded since the first list.
  const failed: Entry[] = [];
  for await (const marker of list<EntryBody & { key: string }>({ values: true })) {
    failed.push(entryOf("values", marker.key, marker));
  }
  if (failed.length > 0) job.tx.call("/batchdelete", { keys: failed.map(({ key }) => key) });
  return failed;
}
