// What only this language has of results, time limits and schedules.
import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout } from "node:timers/promises";

import { connect, LeaseLost, type Job } from "insi";
import { expect, onTestFinished, test, vi } from "vitest";

import { client, latch, shortenTimers } from "./helpers.js";

test("a handler that returns a Map commits without a result, with one report", async () => {
  const [db, onError] = [client(), vi.fn()];
  const queue = db.queue("objects", { results: 60 });
  const id = await queue.push("x");
  const stop = new AbortController();
  const handler = (job: Job) => {
    stop.abort();
    job.tx.add("objects", 1);
    return new Map();
  };
  await queue.work(handler, { signal: stop.signal, onError });
  expect(await db.counter("objects").get()).toBe(1n);
  expect(onError.mock.calls.map(([error]) => String(error))).toEqual([
    expect.stringContaining("the result is not stored: JSON cannot hold this type: Map"),
  ]);
  await expect(queue.result(id)).rejects.toThrow("no result");
});

test("a transaction of the program that acknowledges a job stores its result", async () => {
  const db = client();
  const queue = db.queue("by hand", { results: 60 });
  const id = await queue.push("x");
  const job = (await queue.pop()) as Job;
  job.setResult(Uint8Array.of(255));
  expect((await db.tx().ack(job).add("by hand", 1).commit()).results).toHaveLength(2);
  expect((await queue.result(id))?.value).toEqual(Uint8Array.of(255));
});

test("a job is not acknowledged after a postpone or fail that nobody has awaited", async () => {
  const db = client();
  const queue = db.queue("hasty", { dead: "hasty.dead" });
  await Promise.all([queue.push("postpone"), queue.push("fail")]);
  const stop = new AbortController();
  let left = 2;
  function handler(job: Job): void {
    job.tx.add("hasty", 1);
    void (job.text === "fail" ? job.fail("no") : job.postpone(600));
    if (--left === 0) stop.abort();
  }
  await queue.work(handler, { signal: stop.signal });
  expect(await queue.length()).toMatchObject({ ready: 0, leased: 0, delayed: 1 });
  expect(await db.queue("hasty.dead").length()).toMatchObject({ ready: 1 });
  expect(await db.counter("hasty").get()).toBe(0n);
});

test("a handler that hangs beyond its timeout commits nothing, and delays no stop", async () => {
  const db = client();
  const queue = db.queue("hanging");
  await queue.push("x");
  const [[failed, onError], stop] = [latch(), new AbortController()];
  const jobs: Job[] = [];
  const handler = (job: Job) => new Promise(() => jobs.push(job));
  const working = queue.work(handler, { jobTimeout: 0.01, signal: stop.signal, onError });
  await failed;
  stop.abort();
  await working;
  const [job] = jobs as [Job];
  expect(String(job.lost.reason)).toContain("timeout of 0.01 s");
  await expect(db.tx().ack(job).commit()).rejects.toThrow(LeaseLost);
  await expect(job.extend(600)).rejects.toThrow(LeaseLost);
  await expect(job.postpone(0)).rejects.toThrow(LeaseLost);
  await expect(job.fail("aborted")).rejects.toThrow(LeaseLost);
  await expect(job.nack()).rejects.toThrow(LeaseLost);
  expect(await queue.length()).toMatchObject({ leased: 0 });
});

test.concurrent.for(["nack", "postpone"])("no renewal arrives after a %s", async (way) => {
  const [[renewing, onRenewal], [mayPass, pass]] = [latch(), latch()];
  const order: string[] = [];
  const db = connect({
    async fetch(url, init) {
      const path = new URL(url).pathname.replace(/.*\//, "");
      if (path === "extend") await (onRenewal(), mayPass);
      order.push(path);
      return fetch(url, init);
    },
  });
  const [queue, stop] = [db.queue(`overtaken ${way}`, { lease: 4 }), new AbortController()];
  await queue.push("x");
  async function handler(job: Job): Promise<void> {
    stop.abort();
    await renewing;
    const returned = way === "nack" ? job.nack({ delay: 600 }) : job.postpone(600);
    await db.get("k").finally(pass);
    await returned;
  }
  await queue.work(handler, { signal: stop.signal }).finally(() => db.close());
  expect(order.slice(-3)).toEqual(["get", "extend", "nack"]);
});

test("a handler that blocks the event loop beyond its timeout fails, too", async () => {
  const db = client();
  const queue = db.queue("blocking", { lease: 600 });
  const id = await queue.push("x");
  const stop = new AbortController();
  function handler(): void {
    const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 61_000);
    onTestFinished(() => clock.mockRestore());
    stop.abort();
  }
  await queue.work(handler, { jobTimeout: 60, signal: stop.signal, onError: vi.fn() });
  expect((await queue.item(id))?.error).toContain("timeout of 60 s");
});

test("a retrial keeps the finished run of the same attempt", async () => {
  const db = client();
  const queue = db.queue("retrial", { lease: 600, maxAttempts: 3, dead: "retrial.dead" });
  const id = await queue.push("x");
  const [stop, patience] = [new AbortController(), { timeout: 60_000 }];
  const attempts: number[] = [];
  async function handler(job: Job): Promise<void> {
    if (attempts.push(job.attempt) < 3) throw new Error("not yet");
    if (attempts.length === 3) {
      await db.call("/queue/extend", { key: queue.name, id: job._attempt.id, lease: 0.001 });
      await vi.waitUntil(
        async () => attempts.length > 3 || (await queue.item(id))?.error === "lease ended",
        patience,
      );
    }
    job.tx.set("retrial", "done");
  }
  const options = { concurrency: 2, retryDelay: () => 0, signal: stop.signal, onError: vi.fn() };
  const working = queue.work(handler, options);
  await vi.waitUntil(() => db.get("retrial"), patience).finally(() => stop.abort());
  await working;
  expect(attempts).toEqual([1, 2, 3]);
});

// A postponed job repeats the number of its attempt, as does one whose last attempt has crashed.
test.each([
  ["postponed", "/queue/nack", { counts: false }, [1, 2]],
  ["crashed", "/queue/extend", { lease: 0.001 }, [2, 3]],
])("a job runs again after another consumer has %s", async (key, path, fields, expected) => {
  const db = client();
  const queue = db.queue(key, { lease: 600, maxAttempts: 3, dead: `${key}.dead` });
  await queue.push("x");
  if (expected[0] === 2) await (await queue.pop())?.nack({ delay: 0 });
  const stop = new AbortController();
  const attempts: number[] = [];
  async function handler(job: Job): Promise<void> {
    if (attempts.push(job.attempt) === 1) {
      await db.call("/queue/extend", { key, id: job._attempt.id, lease: 0.001 });
      const other = await db.call("/queue/pop", { key, lease: 600, wait: 20, consumer: "other" });
      await db.call(path, { key, id: (other as { id: string }).id, ...fields });
    }
    job.tx.set(key, `run ${attempts.length}`);
  }
  const working = queue.work(handler, { signal: stop.signal, onError: vi.fn() });
  const written = await vi.waitUntil(() => db.get(key), 60_000).finally(() => stop.abort());
  await working;
  expect([written.text, attempts]).toEqual(["run 2", expected]);
});

test("after a stall, the longer lease outlasts the handler's extend, but not its run", async () => {
  const [db, key] = [client(), "stalled"];
  const queue = db.queue(key, { lease: 600 });
  const id = await queue.push("x");
  const stop = new AbortController();
  const leases: number[] = [];
  async function handler(job: Job): Promise<void> {
    await job.extend(700);
    leases.push(Math.round(((await queue.item(id))?.due ?? 0) / 100));
    if (leases.length === 1) {
      await db.call("/queue/extend", { key, id: job._attempt.id, lease: 0.001 });
      const other = await db.call("/queue/pop", { key, lease: 600, wait: 20 });
      await db.call("/queue/nack", { key, id: (other as { id: string }).id });
      const realNow = performance.now.bind(performance);
      const clock = vi.spyOn(performance, "now").mockImplementation(() => realNow() + 1_000_000);
      onTestFinished(() => clock.mockRestore());
    } else if (leases.length === 2) await job.postpone(0);
    else stop.abort();
  }
  await queue.work(handler, { signal: stop.signal, onError: vi.fn() });
  expect(leases).toEqual([7, 20, 7]);
});

/** Lets the clock of leases jump ahead, as it does in a stall. */
function skipper(): (seconds: number) => void {
  const realNow = performance.now.bind(performance);
  let skipped = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => realNow() + skipped * 1000);
  onTestFinished(() => clock.mockRestore());
  return (seconds) => void (skipped += seconds);
}

// The lease is 600 s, so a stall of 1000 s needs one of 2000 s.
test.for([
  ["returns after nine leases", 1000, 9 * 600, 20],
  ["returns after eleven leases", 1000, 11 * 600, 6],
  ["was taken away without a stall", 0, 9 * 600, 6],
] as const)("the lease of a job that %s", async ([key, stall, absence, lease]) => {
  const [db, skip, timers] = [client(), skipper(), shortenTimers(10)];
  const queue = db.queue(key, { lease: 600 });
  const id = await queue.push("x");
  const stop = new AbortController();
  let [other, due] = [undefined as { id: string } | undefined, 0];
  async function handler(job: Job): Promise<void> {
    if (other) {
      due = (await queue.item(id))?.due ?? 0;
      stop.abort();
      return;
    }
    await db.call("/queue/extend", { key, id: job._attempt.id, lease: 0.001 });
    other = await db.call("/queue/pop", { key, lease: 600, wait: 20 });
    skip(stall);
  }
  const working = queue.work(handler, { signal: stop.signal, onError: vi.fn() });
  await vi.waitUntil(() => timers.count > 0, 60_000); // The worker has dropped the run's work.
  skip(absence);
  await db.call("/queue/nack", { key, id: other?.id });
  await working;
  expect(Math.round(due / 100)).toBe(lease);
});

test("after a step has stalled, the next step has a longer lease", async () => {
  const [db, key, skip] = [client(), "stalled step", skipper()];
  const queue = db.queue(key, { lease: 600 });
  const id = await queue.push("x");
  const stop = new AbortController();
  let [conversions, due] = [0, 0];
  async function handler(job: Job): Promise<void> {
    await job.step("convert", async () => {
      conversions++;
      skip(1000);
      await db.call("/queue/extend", { key, id: job._attempt.id, lease: 0.001 });
      await vi.waitUntil(async () => (await queue.item(id))?.attempts === 2, 60_000);
    });
    due = (await queue.item(id))?.due ?? 0;
    stop.abort();
  }
  await queue.work(handler, { concurrency: 2, signal: stop.signal, onError: vi.fn() });
  expect([conversions, Math.round(due / 100)]).toEqual([1, 20]);
});

test("a step that stalls and then fails gets a longer lease, in which it can use a try", async () => {
  const [db, key, skip] = [client(), "stalled failure", skipper()];
  const queue = db.queue(key, { lease: 600 });
  const id = await queue.push("x");
  const stop = new AbortController();
  let due = 0;
  async function handler(job: Job): Promise<void> {
    await job.step("convert", () => {
      if (job.attempt > 1) return;
      skip(1000);
      throw new Error("a damaged file");
    });
    due = (await queue.item(id))?.due ?? 0;
    stop.abort();
  }
  await queue.work(handler, { signal: stop.signal, onError: vi.fn(), retryDelay: () => 0 });
  expect(Math.round(due / 100)).toBe(20);
});

test("an attempt fails once its commit has been refused for five minutes", async () => {
  const realNow = performance.now.bind(performance);
  let refusals = 0;
  const clock = vi
    .spyOn(performance, "now")
    .mockImplementation(() => realNow() + refusals * 200_000);
  onTestFinished(() => clock.mockRestore());
  const db = connect({
    async fetch(url, init) {
      if (url.endsWith("/pipeline")) return new Response("", { status: 403 });
      if (!url.endsWith("/transaction")) return fetch(url, init);
      refusals++;
      return Response.json({ error_type: "STORAGE_FULL" }, { status: 507 });
    },
  });
  onTestFinished(() => db.close());
  const [queue, stop] = [db.queue("refused", { lease: 9000 }), new AbortController()];
  const id = await queue.push("x");
  const options = { signal: stop.signal, onError: vi.fn(), retryDelay: () => (stop.abort(), 600) };
  await queue.work((job) => job.tx.add("refused", 1), options);
  expect((await queue.item(id))?.error).toContain("StorageFull");
  expect(refusals).toBe(3);
});

test.each([
  () => -1,
  () => NaN,
  () => 31 * 86400,
  () => JSON.parse("") as number,
  () => "5" as never,
  () => Promise.resolve(5) as never,
])("a wrong retryDelay loses no error (%#)", async (retryDelay) => {
  const queue = client().queue(`delay-${crypto.randomUUID()}`, { lease: 600 });
  const [stop, onError] = [new AbortController(), vi.fn()];
  const id = await queue.push("x");
  const handler = () => {
    stop.abort();
    throw new Error("no paper");
  };
  await queue.work(handler, { signal: stop.signal, onError, retryDelay });
  expect((await queue.item(id))?.error).toContain("no paper");
  expect(onError).toHaveBeenCalledTimes(2);
});

test("what would fail only at the first time of a schedule fails at once", async () => {
  const queue = client().queue("wrong");
  await expect(queue.schedule("s", "0 3 * * *", 9 as never)).rejects.toThrow(TypeError);
  await expect(queue.schedule("s", "0 3 * * *", "", { priority: 10 })).rejects.toThrow(RangeError);
  await expect(queue.schedule("s", "0 3 * * *", "", { unique: "" })).rejects.toThrow(RangeError);
});

test("a push with options creates a queue that is new, or was deleted", async () => {
  const db = client();
  const queue = db.queue("optional", { lease: 5 });
  await queue.push("first", { delay: 600 });
  await db.queue("optional").delete();
  await queue.push("second", { priority: 1 });
  expect((await queue.pop())?.priority).toBe(1);
  await db.queue("optional").delete();
  await queue.push("third", { delay: 600 });
  expect(await queue.length()).toMatchObject({ ready: 0, delayed: 1 });
});

test("each job begins with the async context of the caller", async () => {
  const queue = client().queue("contexts");
  await Promise.all(["a", "b", "c", "d"].map((value) => queue.push(value)));
  const [tenant, stop] = [new AsyncLocalStorage<string>(), new AbortController()];
  const seen: unknown[] = [];
  const handler = (job: Job) => {
    if (seen.push(tenant.getStore()) === 4) stop.abort();
    tenant.enterWith(job.text);
  };
  await tenant.run("caller", () => queue.work(handler, { concurrency: 2, signal: stop.signal }));
  expect(seen).toEqual(Array(4).fill("caller"));
});

test("an idle worker's wait ends at a whole second, and a pop's as it was asked", async () => {
  const clock = vi.spyOn(Date, "now").mockReturnValue(1_800_000_000_250);
  onTestFinished(() => clock.mockRestore());
  const [waits, stop] = [[] as unknown[], new AbortController()];
  const queue = client({
    fetch(url, init) {
      if (url.endsWith("/pop")) waits.push(JSON.parse(init.body as string));
      return fetch(url, init);
    },
  }).queue("idle");
  await Promise.all([queue.push("a"), queue.push("b")]);
  await queue.pop({ wait: 10 });
  await queue.work(() => stop.abort(), stop);
  expect(waits).toMatchObject([{ wait: 10 }, { wait: 9.75 }]);
});

test("a required pop tells why no job came", async () => {
  const queue = client().queue("limited", { maxLeased: 1 });
  await Promise.all([queue.push("a"), queue.push("b")]);
  expect(await queue.pop({ required: true })).toBeDefined();
  expect(await queue.pop()).toBeUndefined();
  const refusal = { name: "QueueEmpty", reason: "max_leased" };
  await expect(queue.pop({ required: true })).rejects.toMatchObject(refusal);
  await expect(queue.items(undefined, { orderKey: "" }).next()).rejects.toThrow(RangeError);
});

const AFTER_A_LOSS: [string, (job: Job) => unknown, isDone: boolean][] = [
  ["reads aborted", (job) => job.lost.aborted, false],
  ["catches throwIfAborted", (job) => expect(() => job.lost.throwIfAborted()).toThrow(), false],
  ["catches a call", (job) => setTimeout(1, 0, { signal: job.lost }).catch(String), false],
  ["has only used the signal before", () => undefined, true],
  ["acks without await", (job) => job.lost.aborted && void job.ack(), true],
  ["commits its transaction", (job) => job.lost.aborted && job.tx.commit(), true],
];

test.for(AFTER_A_LOSS)("a handler loses its lease, and %s", async ([name, react, isDone]) => {
  const [db, stop, onError] = [client(), new AbortController(), vi.fn()];
  const queue = db.queue(name, { lease: 600 });
  const id = await queue.push("x");
  async function handler(job: Job): Promise<void> {
    stop.abort();
    await db.get("k", { signal: job.lost });
    await (await fetch("data:,", { signal: job.lost })).text();
    job.lost.throwIfAborted();
    job._attempt.lease.lose(new LeaseLost("an outage"));
    await react(job);
  }
  await queue.work(handler, { signal: stop.signal, onError });
  expect(onError).toHaveBeenCalledTimes(isDone ? 0 : 1);
  if (isDone) expect(await queue.item(id)).toBeUndefined();
  else expect((await queue.item(id))?.error).toContain("loss of its lease");
});

test.for([10, 3000])("an error of %i characters keeps its cause and own frame", async (length) => {
  const queue = client().queue(`causes ${length}`, { lease: 600 });
  const id = await queue.push("x");
  async function kept(error: Error): Promise<string | undefined> {
    await (await queue.pop())?.nack({ error });
    return (await queue.item(id))?.error;
  }
  const cause = new AggregateError([new Error("ECONNREFUSED")]);
  const error = new TypeError("é".repeat(length), { cause: new Error("no answer", { cause }) });
  const foreign = `\n    at send (/app/node_modules/${"deep/".repeat(30)}index.js:1:1)`;
  error.stack = `${foreign.repeat(9)}\n    at sendInvoice (/app/jobs.js:7:1)`;
  expect(await kept(error)).toMatch(/^TypeError: é.*sendInvoice.*no answer.*ECONNREFUSED$/s);
  error.cause = error;
  expect(await kept(error)).toContain("sendInvoice");
});

test("the text of an error stays whole if it fits", async () => {
  const queue = client().queue("whole text", { lease: 600 });
  const id = await queue.push("x");
  const error = new Error("x".repeat(1010), { cause: new Error("no answer") });
  await (await queue.pop())?.nack({ error });
  expect((await queue.item(id))?.error).toContain(String(error));
});

test.for([true, false])("a stream with job.lost is open at the loss: %s", async (isOpen) => {
  const [db, stop] = [client(), new AbortController()];
  const queue = db.queue(`stream-${isOpen}`, { lease: 600 });
  const id = await queue.push("x");
  async function handler(job: Job): Promise<void> {
    stop.abort();
    const lose = () => job._attempt.lease.lose(new LeaseLost("an outage"));
    for await (const { reset } of db.watch("progress/", { signal: job.lost })) {
      if (!isOpen) break;
      if (reset) lose();
    }
    lose();
  }
  await queue.work(handler, { signal: stop.signal, onError: vi.fn() });
  if (isOpen) expect((await queue.item(id))?.error).toContain("loss of its lease");
  else expect(await queue.item(id)).toBeUndefined();
});

test("a mistake with a batch or a rate names its argument", async () => {
  const db = client();
  const [batch, none] = [db.batch("mistakes"), undefined as never];
  await batch.begin({ finalQueue: "mistakes.final" });
  const mistakes: [string, () => unknown][] = [
    ["name", () => db.batch(none)],
    ["finalQueue", () => db.batch("other").begin(none)],
    ["sealAfter", () => db.batch("other").begin({ finalQueue: "q", sealAfter: Infinity })],
    ["queue", () => batch.push(none, "x")],
    ["values", () => batch.pushMany("mistakes", "abc")],
    ["values", () => batch.pushMany("mistakes", none)],
    ["rateLimit", () => db.queue("mistakes", { ratePer: 60 })],
    ["rateLimit", () => db.queue("mistakes", { rateLimit: Infinity, ratePer: 60 })],
    ["ratePer", () => db.queue("mistakes", { rateLimit: 10, ratePer: Infinity })],
    ["keepRuns", () => db.queue("mistakes", { keepRuns: Infinity })],
    ["pauseFor", () => db.queue("mistakes").pauseFor(none)],
    ["object of options", () => db.queue("mistakes").runs("j1" as never)],
    ["jobId", () => db.queue("mistakes").runs({ jobId: "j1" } as never)],
    ["object of options", () => batch.tryCancel("j1" as never)],
  ];
  for (const [argument, mistake] of mistakes) {
    await expect(Promise.resolve().then(mistake)).rejects.toThrow(argument);
  }
  expect((await batch.progress())?.open).toBe(0);
});

test("the run of a large job points to its preview", async () => {
  const queue = client().queue("large runs", { keepRuns: 60 });
  await queue.push("x".repeat(20000));
  await (await queue.pop())?.ack();
  const { value: run } = await queue.runs().next();
  expect(() => run?.text).toThrow("only a `preview`");
  expect(() => run?.bytes).toThrow("only a `preview`");
});

test("with a token function, too, a busy worker needs one request for a job", async () => {
  const paths: string[] = [];
  const db = client({
    token: () => String(process.env.INSI_API_KEY),
    fetch: (url, init) => (paths.push(url.replace(/.*\//, "")), fetch(url, init)),
  });
  const [queue, stop] = [db.queue("backlog", { lease: 30 }), new AbortController()];
  await db.tx().push(queue, "a").push(queue, "b").push(queue, "c").commit();
  await queue.work((job) => job.text === "c" && stop.abort(), { signal: stop.signal });
  expect(paths.slice(paths.indexOf("pop"))).toEqual(["pop", "pipeline", "pipeline", "ack"]);
});
