// Waiting for the result of a job.

import { JobResult } from "./data.js";
import { JobFailed, NotFound, QueueNotFound } from "../errors.js";
import { ifMissing } from "../net/failures.js";
import type { Item } from "./queue.js";
import { now, Scope, sleep } from "../time.js";
import { withQuery, type Transport } from "../net/transport.js";
import { entryOf, fitsKey, type EntryBody } from "../value.js";

/** The seconds between two checks. Nothing announces that a job has become a dead letter. */
const PERIOD = 1;

/** Each long poll has a connection. Beyond this many, a wait has only its checks. */
const MANY_CONNECTIONS = 100;

/** A job can escape one check by its ack, and one more if it was a dead letter that is retried. */
const CHECKS = 3;

let connections = 0;

export const resultKey = (queue: string, id: string) => `${queue}/result/${id}`;

/** The calls that find one job. Both calls may throw QueueNotFound. */
export interface Search {
  inQueue: () => Promise<Item | undefined>;
  inDeadLetters: () => Promise<Item | undefined>;
}

export async function waitForResult(
  transport: Transport,
  queue: string,
  id: string,
  search: Search,
  wait: number,
  signal: AbortSignal | undefined,
): Promise<JobResult | undefined> {
  const key = resultKey(queue, id);

  async function check(): Promise<JobResult | undefined> {
    for (let checks = 0; checks < CHECKS; checks++) {
      const read = fitsKey(key) && transport.read<EntryBody>("/cache/get", { key }, { signal });
      const body = read && (await read.catch(ifMissing));
      if (body) return resultOf(key, body);
      if (await search.inQueue().catch(ifNoQueue)) return undefined;
      const letter = await search.inDeadLetters().catch(ifNoQueue);
      if (letter) throw new JobFailed(`job ${id} of '${queue}' has failed`, letter.error);
    }
    throw new NotFound(`'${queue}' has no job ${id}, and no result of it`);
  }

  if (!(wait >= 0)) throw new RangeError("wait must be a number of seconds, 0 or more");
  const end = now() + wait;
  let entry = await check();
  if (entry || now() >= end) return entry;

  const scope = new Scope(transport.closed, signal);
  let isConnected = false;
  try {
    while (!entry && now() < end) {
      if (!isConnected && connections < MANY_CONNECTIONS && fitsKey(key)) {
        isConnected = true;
        connections++;
      }
      const [began, turn] = [now(), Math.min(PERIOD, end - now())];
      if (isConnected) entry = await pollKey(transport, key, turn, signal);
      if (entry) break;
      await sleep(began + turn - now(), scope.signal); // A node that stops ends its polls early.
      entry = await check();
    }
    return entry;
  } finally {
    if (isConnected) connections--;
    scope.abort();
  }
}

/** A long poll of the cache entry. */
async function pollKey(transport: Transport, key: string, wait: number, signal?: AbortSignal) {
  const path = withQuery("/cache/get", { key, wait: Math.max(wait, 0.001).toFixed(3) });
  const patience = transport.patience + wait;
  const reply = await transport
    .send<EntryBody>(
      { method: "GET", path },
      { effect: "none", semaphore: "none", patience, signal },
    )
    .catch(ifMissing);
  return reply && resultOf(key, reply.body);
}

function resultOf(key: string, body: EntryBody): JobResult {
  const { of, value, index, ttl } = entryOf("cache", key, body);
  return new JobResult(of, key, value, index, ttl);
}

function ifNoQueue(error: unknown): undefined {
  if (!(error instanceof QueueNotFound)) throw error;
  return undefined;
}
