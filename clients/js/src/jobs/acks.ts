// Sends the plain acks that a worker has at one time as one call, and so as one log entry.

import { LeaseLost } from "../errors.js";
import { isTransient } from "../net/failures.js";
import { MOST_JOBS, type Transport } from "../net/transport.js";

interface SharedAck {
  ids: string[];
  reply: Promise<{ lost?: string[] }>;
}

/** Returns a function that acknowledges an attempt, with the outcomes of a call of its own. */
export function acker(transport: Transport, key: string): (id: string) => Promise<void> {
  let open: SharedAck | undefined; // the shared ack that further acks may still join

  async function send(ids: string[]): SharedAck["reply"] {
    // A microtask costs a single ack no time, and lets the jobs that end with it join.
    await Promise.resolve();
    if (open?.ids === ids) open = undefined;
    return transport.write("/queue/ack", ids.length === 1 ? { key, id: ids[0] } : { key, ids });
  }

  return async (id) => {
    if (!open || open.ids.length === MOST_JOBS) {
      const ids: string[] = [];
      open = { ids, reply: send(ids) };
    }
    const { ids, reply } = open;
    ids.push(id);
    const { lost } = await reply.catch((error: unknown) => {
      if (ids.length === 1 || isTransient(error)) throw error;
      return send([id]); // A proxy may refuse the shared call for its size, or for one id.
    });
    if (lost?.includes(id)) {
      throw new LeaseLost(`the queue has no lease with the id '${id}'`, { status: 409 });
    }
  };
}
