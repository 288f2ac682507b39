// Ordered publishes to one topic, and pushes with one key, keep the order of their calls.
import { setImmediate } from "node:timers/promises";

import { OutcomeUnknown, Unavailable, ValueTooLarge, type Client } from "insi";
import { expect, onTestFinished, test, vi } from "vitest";

import { client, latch } from "./helpers.js";

const ordered = true;
const outcomeOf = (call: Promise<unknown>) => call.catch((error: unknown) => error);
const noLeader = () => Response.json({ error_type: "NO_LEADER" }, { status: 503 });
const isPipeline = (url: string) => url.endsWith("/pipeline");

/** The data of a topic's events so far. */
async function published(topic: string): Promise<unknown[]> {
  const [db, seen] = [client(), [] as unknown[]];
  await db.publish(topic, "end");
  for await (const event of db.subscribe(topic, { after: "0" })) {
    if (event.type === "gap") continue;
    if (event.data === "end") break;
    seen.push(event.data);
  }
  return seen;
}

/** A client that loses some of its requests, and some responses. */
function unlucky(): Client {
  let count = 0;
  return client({
    async fetch(url, init) {
      const turn = ++count % 4;
      if (turn === 1) return noLeader();
      const response = await fetch(url, init);
      if (turn === 2) throw new Error(await response.text());
      return response;
    },
  });
}

/** Begins 250 calls in bursts, without waiting for any. */
async function burst<Result>(call: (at: number) => Promise<Result>): Promise<Result[]> {
  const calls = [];
  for (let at = 0; at < 250; at++) {
    calls.push(call(at));
    if (at % 7 === 0) await setImmediate();
  }
  return Promise.all(calls);
}

test("events arrive once and in order, whatever is retried", async () => {
  const db = unlucky();
  const indexes = await burst((at) => db.publish("burst", at, { ordered, followUp: at % 9 === 0 }));
  expect(await published("burst")).toEqual([...indexes.keys()]);
  expect(indexes).toEqual([...new Set(indexes)].toSorted((a, b) => a - b));
});

test("so do jobs with one key, even if their queue is missing", async () => {
  const db = unlucky();
  const ids = await burst((at) => db.queue("keyed").push(String(at), { orderKey: "k" }));
  const stored = [];
  for (const state of ["ready", "blocked"] as const) {
    for await (const { id, text } of db.queue("keyed").items(state)) stored.push([+text, id]);
  }
  expect(stored).toEqual([...ids.entries()]);
  expect((await db.queue("keyed").pop())?.orderKey).toBe("k");
});

test("a write that is refused fails alone", async () => {
  const db = client();
  const events = [1, 2, "x".repeat(5e6), 3];
  const outcomes = await Promise.all(
    events.map((data) => outcomeOf(db.publish("refused", data, { ordered }))),
  );
  expect(outcomes[2]).toBeInstanceOf(ValueTooLarge);
  expect(await published("refused")).toEqual([1, 2, 3]);
});

test("a token that may only publish shares one request", async () => {
  const { token } = await client().createToken(600, { rights: ["publish"], all: true });
  const route = vi.fn<(url: string, init: RequestInit) => Promise<Response>>(fetch);
  const db = client({ token, fetch: route });
  await Promise.all([1, 2, 3].map((data) => db.publish("own", data, { ordered })));
  expect(route.mock.calls.map(([url]) => isPipeline(url))).toEqual([true]);
});

test.each([400, 403, 413, 429, 503, "reset"])(
  "after a pipeline that has met %s, writes go alone for a second",
  async (fault) => {
    const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now());
    onTestFinished(() => clock.mockRestore());
    const topic = `paused ${fault}`;
    let [isFailing, pipelines] = [true, 0];
    const db = client({
      async fetch(url, init) {
        if (isPipeline(url)) pipelines++;
        if (!isPipeline(url) || !isFailing) return fetch(url, init);
        if (typeof fault === "string") throw new Error(fault);
        return new Response("", { status: fault });
      },
    });
    const send = (events: number[]) =>
      Promise.all(events.map((data) => db.publish(topic, data, { ordered })));
    await send([1, 2, 3, 4]);
    expect(pipelines).toBe(fault === 429 ? 2 : 1);
    [isFailing, pipelines] = [false, 0];
    clock.mockReturnValue(performance.now() + 2000);
    await send([5, 6]);
    expect(pipelines).toBe(1);
    expect(await published(topic)).toEqual([1, 2, 3, 4, 5, 6]);
  },
);

test.each([413, 429])(
  "a write stays when another leaves a pipeline that gets %i",
  async (status) => {
    const [leaving, topic] = [new AbortController(), `left ${status}`];
    const db = client({
      fetch: async (url, init) => {
        const response = await fetch(url, init);
        if (!isPipeline(url) || leaving.signal.aborted) return response;
        leaving.abort();
        return new Response("", { status });
      },
    });
    const outcomes = await Promise.all([
      outcomeOf(db.publish(topic, "leaves", { ordered, signal: leaving.signal })),
      db.publish(topic, "stays", { ordered }),
    ]);
    expect(outcomes[0]).toBeInstanceOf(OutcomeUnknown);
    expect(await published(topic)).toEqual(["leaves", "stays"]);
  },
);

test("a cancelled write ends at once, and others wait only for their own topic", async () => {
  const [[mayPass, pass], [isSent, noteSent], stop] = [latch(), latch(), new AbortController()];
  const db = client({
    async fetch(url, init) {
      if ((init.body as string).includes('"ordered"')) {
        noteSent();
        await mayPass;
      }
      return fetch(url, init);
    },
  });
  const [sent, kept] = [
    outcomeOf(db.publish("held", 1, { ordered, signal: stop.signal })),
    db.publish("held", 2, { ordered }),
  ];
  await isSent;
  const waiting = outcomeOf(db.publish("held", 3, { ordered, signal: stop.signal }));
  await Promise.all([db.publish("other", 0, { ordered }), db.publish("held", 0)]);
  stop.abort("enough");
  expect([await sent, await waiting]).toEqual([expect.any(OutcomeUnknown), "enough"]);
  pass();
  await kept;
  expect(await published("held")).toEqual([0, 1, 2]);
});

test.each([
  ["refused", noLeader, Unavailable],
  ["lost", () => Promise.reject(new Error("reset")), OutcomeUnknown],
])("each write of a %s batch has its own timeout", async (name, fail, Failure) => {
  const realNow = performance.now.bind(performance);
  let shift = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => realNow() + shift * 1000);
  onTestFinished(() => clock.mockRestore());
  const db = client({
    timeout: 300,
    async fetch(url, init) {
      if (shift > 300) return fetch(url, init);
      shift = 301;
      return fail();
    },
  });
  const early = outcomeOf(db.publish(`timed ${name}`, "early", { ordered }));
  shift = 200;
  await db.publish(`timed ${name}`, "late", { ordered });
  expect(await early).toBeInstanceOf(Failure);
  expect(await published(`timed ${name}`)).toEqual(["late"]);
});
