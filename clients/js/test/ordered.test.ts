// Ordered publishes to one topic, and pushes with one key, keep the order of their calls.
import { setImmediate } from "node:timers/promises";

import { OutcomeUnknown, Unavailable, ValueTooLarge, type Client } from "insi";
import { expect, onTestFinished, test, vi } from "vitest";

import { client, latch } from "./helpers.js";

const ordered = true;
const outcomeOf = (call: Promise<unknown>) => call.catch((error: unknown) => error);
const noLeader = () => Response.json({ error_type: "NO_LEADER" }, { status: 503 });
const isProbe = (init?: RequestInit) => init?.body === '{"do":[]}';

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
  expect(indexes).toEqual(indexes.toSorted((a, b) => a - b));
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

test("without the option, each event has an index of its own", async () => {
  const db = client();
  const indexes = await burst((at) => db.publish("plain", at));
  expect(new Set(indexes).size).toBe(indexes.length);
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

test("a token that may only publish shares transactions, after one probe", async () => {
  const { token } = await client().createToken(600, { rights: ["publish"], all: true });
  const route = vi.fn(fetch);
  const db = client({ token, fetch: route });
  for (const data of ["first", "second"]) {
    const indexes = await Promise.all([1, 2].map(() => db.publish("own", data, { ordered })));
    expect(new Set(indexes).size).toBe(1);
  }
  expect(route.mock.calls.filter(([, init]) => isProbe(init))).toHaveLength(1);
});

test("a proxy that begins to refuse transactions fails only that moment's writes", async () => {
  let isRefusing = false;
  const db = client({
    fetch: async (url, init) =>
      isRefusing && url.endsWith("/transaction")
        ? new Response("", { status: 403 })
        : fetch(url, init),
  });
  for (const data of ["before", "refused", "after"]) {
    await Promise.allSettled([1, 2].map(() => db.publish("path", data, { ordered })));
    isRefusing = true;
  }
  expect(await published("path")).toEqual(["before", "before", "after", "after"]);
});

test.each([429, 503, 400])(
  "a probe that gets a page of %i does not stop sharing",
  async (status) => {
    const db = client({
      fetch: async (url, init) => (isProbe(init) ? new Response("", { status }) : fetch(url, init)),
    });
    const indexes = await Promise.all([1, 2].map(() => db.publish("paged", status, { ordered })));
    expect(new Set(indexes).size).toBe(1);
  },
);

test.each([
  ["refused", () => Promise.resolve(new Response("", { status: 403 }))],
  ["lost", () => Promise.reject(new Error("reset"))],
])("a backlog does not repeat a %s probe for each write", async (_, fail) => {
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now());
  onTestFinished(() => clock.mockRestore());
  const route = vi.fn<typeof fetch>((url, init) => (isProbe(init) ? fail() : fetch(url, init)));
  const db = client({ fetch: route });
  await Promise.all([1, 2, 3, 4].map((data) => db.publish("probed", data, { ordered })));
  expect(route.mock.calls.filter(([, init]) => isProbe(init))).toHaveLength(1);
});

test("writes share transactions again once a proxy lets them pass", async () => {
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now());
  onTestFinished(() => clock.mockRestore());
  let isRefusing = true;
  const db = client({
    fetch: async (url, init) =>
      isRefusing && isProbe(init) ? new Response("", { status: 403 }) : fetch(url, init),
  });
  for (const requests of [2, 1]) {
    const indexes = await Promise.all([1, 2].map((data) => db.publish("again", data, { ordered })));
    expect(new Set(indexes).size).toBe(requests);
    isRefusing = false;
    clock.mockReturnValue(performance.now() + 2000);
  }
});

test("the writes that stay in a transaction keep its key when another leaves", async () => {
  const leaving = new AbortController();
  const db = client({
    fetch: async (url, init) => {
      const response = await fetch(url, init);
      if (!url.endsWith("/transaction") || isProbe(init) || leaving.signal.aborted) return response;
      leaving.abort();
      return new Response("", { status: 429 });
    },
  });
  await Promise.allSettled([
    db.publish("left", "leaves", { ordered, signal: leaving.signal }),
    db.publish("left", "stays", { ordered }),
  ]);
  expect(await published("left")).toEqual(["leaves", "stays"]);
});

test.each([2, 4])("cancelling a part of %i refused writes fails no other part", async (count) => {
  const [stop, topic] = [new AbortController(), `split ${count}`];
  let attempts = 0;
  const db = client({
    async fetch(url, init) {
      if (!url.endsWith("/transaction") || isProbe(init)) return fetch(url, init);
      if (++attempts === 1) return new Response("", { status: 413 });
      const response = await fetch(url, init);
      if (attempts === 2) stop.abort();
      init.signal?.throwIfAborted();
      return response;
    },
  });
  const all = [...Array(count).keys()];
  const outcomes = await Promise.all(
    all.map((data) => {
      const options = data < count / 2 ? { ordered, signal: stop.signal } : { ordered };
      return outcomeOf(db.publish(topic, data, options));
    }),
  );
  const areUnknown = outcomes.map((outcome) => outcome instanceof OutcomeUnknown);
  expect(areUnknown).toEqual(all.map((data) => data < count / 2));
  expect(await published(topic)).toEqual(all);
});

test("a cancelled write ends at once, and others wait only for their own topic", async () => {
  const [[mayPass, pass], [isSent, noteSent], stop] = [latch(), latch(), new AbortController()];
  const db = client({
    async fetch(url, init) {
      if (url.endsWith("/transaction") && !isProbe(init)) {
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
  ["refused", noLeader, Unavailable, ["late"]],
  ["lost", () => Promise.reject(new Error("reset")), OutcomeUnknown, ["early", "late"]],
])("each write of a %s batch has its own timeout", async (name, fail, Failure, events) => {
  const realNow = performance.now.bind(performance);
  let shift = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => realNow() + shift * 1000);
  onTestFinished(() => clock.mockRestore());
  const db = client({
    timeout: 300,
    async fetch(url, init) {
      if (shift > 300 || isProbe(init)) return fetch(url, init);
      shift = 301;
      return fail();
    },
  });
  const early = outcomeOf(db.publish(`timed ${name}`, "early", { ordered }));
  shift = 200;
  await db.publish(`timed ${name}`, "late", { ordered });
  expect(await early).toBeInstanceOf(Failure);
  expect(await published(`timed ${name}`)).toEqual(events);
});
