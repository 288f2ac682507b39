// What only this language has of steps. Vitest fails a run in which a rejection is not handled.
import { setImmediate } from "node:timers/promises";

import { InsiError, Suspended, type Handler, type Job, type Tx } from "insi";
import { expect, expectTypeOf, test, vi } from "vitest";

import { client } from "./helpers.js";

let queues = 0;

async function pushed() {
  const db = client();
  const queue = db.queue(`steps ${++queues}`, { dead: `steps ${queues}.dead` });
  const id = (await queue.push("x")) ?? "";
  const stepsOf = async () => {
    const path = `/queue/items?key=${encodeURIComponent(queue.name)}&job=${id}&journal=true`;
    const { data } = await db.call<{ data: { journal?: { step: string }[] }[] }>(path);
    return data[0]?.journal?.map(({ step }) => step);
  };
  return { db, queue, id, stepsOf };
}

/** Runs a worker for one run of a new job. */
async function workOnce(handler: Handler) {
  const { db, queue, id, stepsOf } = await pushed();
  const [stop, errors] = [new AbortController(), [] as string[]];
  const once = async (job: Job) => {
    try {
      return await handler(job);
    } finally {
      stop.abort();
    }
  };
  const onError = (error: unknown) => errors.push(String(error));
  await queue.work(once, { signal: stop.signal, onError, retryDelay: () => 600 });
  const dead = await db.queue(`${queue.name}.dead`).length();
  return { db, errors, item: await queue.item(id), steps: await stepsOf(), isDead: dead.ready > 0 };
}

const NOT_AWAITED = expect.stringContaining("without awaiting") as unknown;

test("a step that nobody awaits is recorded, but its job is not acknowledged", async () => {
  const { db, errors, item, steps } = await workOnce((job) => {
    void job.step("mail", (tx) => tx.add("unawaited", 1));
  });
  expect([errors, item?.error, steps]).toEqual([[NOT_AWAITED], NOT_AWAITED, ["mail"]]);
  expect(await db.counter("unawaited").get()).toBe(1n);
});

test("a step that nobody awaits, and that fails after its handler, does not end the process", async () => {
  const { item, steps } = await workOnce((job) => {
    void job.step("mail", () => setImmediate().then(() => Promise.reject(new Error("no mail"))));
  });
  expect([item?.error, steps]).toEqual([NOT_AWAITED, undefined]);
});

test("a sleep that nobody awaits does not end the process, or let its job be acknowledged", async () => {
  const { errors, item } = await workOnce((job) => void job.sleep("nap", 600));
  expect([errors, item?.error]).toEqual([[NOT_AWAITED], NOT_AWAITED]);
});

test("after a swallowed suspension, no step runs, and nothing commits or is reported", async () => {
  const [work, caught] = [vi.fn(), [] as unknown[]];
  const { db, errors, item } = await workOnce(async (job) => {
    job.tx.add("swallowed", 1);
    await job.sleep("nap", 600).catch((error: unknown) => caught.push(error));
    await job.step("mail", work).catch((error: unknown) => caught.push(error));
  });
  expect(caught).toEqual([expect.any(Suspended), expect.any(Suspended)]);
  expect(caught[0]).not.toBeInstanceOf(InsiError);
  expect([errors, work.mock.calls]).toEqual([[], []]);
  expect(item).toMatchObject({ state: "delayed", attempts: 0 });
  expect(await db.counter("swallowed").get()).toBe(0n);
});

test("a Suspended that the handler has made itself fails the attempt", async () => {
  const { item } = await workOnce(async (job) => {
    await job.step("first", () => 1);
    throw new Suspended("made up");
  });
  expect(item?.error).toContain("made up");
});

test("the ack of a popped job is refused while one of its steps runs", async () => {
  const { queue, id } = await pushed();
  const job = (await queue.pop()) as Job;
  const step = job.step("mail", () => 1);
  await expect(job.ack()).rejects.toThrow("without awaiting");
  await step;
  await expect(job.ack()).rejects.toThrow("without awaiting");
  expect((await queue.item(id))?.state).toBe("leased");
});

test("a step that has seen the loss is not recorded", async () => {
  const { db, queue, stepsOf } = await pushed();
  const job = (await queue.pop()) as Job;
  const step = job.step("import", async (tx) => {
    await job.extend(0.05); // The cluster takes a late step while nobody else has the job.
    await vi.waitUntil(() => job.lost.aborted, 60_000);
    tx.set("half", "done");
  });
  await expect(step).rejects.toThrow("a step returned after the loss");
  expect([await stepsOf(), await db.get("half")]).toEqual([undefined, undefined]);
});

test("a step that swallows the refusal of an inner one is not recorded", async () => {
  const { item, steps } = await workOnce((job) =>
    job.step("all", async () => {
      for (const name of ["ada", "bob"]) {
        await job.step(name, () => Promise.reject(new Error("no mail"))).catch(() => undefined);
      }
    }),
  );
  expect([item?.error, steps]).toEqual([expect.stringContaining("'ada' has failed"), undefined]);
});

test("a stop lets a step finish its inner ones", async () => {
  const { queue, stepsOf } = await pushed();
  const stop = new AbortController();
  async function handler(job: Job): Promise<void> {
    await job.step("outer", async () => {
      stop.abort();
      await setImmediate();
      await job.step("inner", () => 1).catch(() => undefined);
    });
    await job.step("next", () => 1);
  }
  await queue.work(handler, { signal: stop.signal });
  expect(await stepsOf()).toEqual(["inner", "outer"]);
});

const cycle: unknown[] = [];
cycle.push(cycle);

test.each<[string, unknown]>([
  ["a bigint", { count: 1n }],
  ["NaN", [NaN]],
  ["a Map", { users: new Map([[1, 2]]) }],
  ["bytes", Uint8Array.of(255)],
  ["promises", [Promise.resolve(1)]],
  ["a function", () => 1],
  ["a cycle", cycle],
])("a result with %s makes a dead letter, without the step's calls", async (_, result) => {
  const { db, errors, isDead } = await workOnce((job) =>
    job.step("report", (tx) => (tx.add("unstorable", 1), result)),
  );
  expect(errors).toEqual([expect.stringContaining("step 'report' has run, but cannot be stored")]);
  expect([isDead, await db.counter("unstorable").get()]).toEqual([true, 0n]);
});

test("a result has its JSON form and type in the first run too", async () => {
  const job = (await (await pushed()).queue.pop()) as Job;
  const order = await job.step("order", () => Promise.resolve({ at: new Date(0), items: [1] }));
  expectTypeOf(order).toEqualTypeOf<{ at: string; items: number[] }>();
  expect(order).toEqual({ at: "1970-01-01T00:00:00.000Z", items: [1] });
  const missing = await job.step("missing", () => new Map<string, number>().get("k"));
  expectTypeOf(missing).toEqualTypeOf<number | null>();
  const chained = await job.step("chained", (tx) => tx.set("chained", ""));
  expectTypeOf(chained).toEqualTypeOf<null>();
  expect([missing, chained]).toEqual([null, null]);
});

test("the tx of a step commits only with the step, and its errors count its own calls", async () => {
  const { db, queue } = await pushed();
  const job = (await queue.pop()) as Job;
  const early = job.step("pay", (tx) => tx.add("paid", 1).commit());
  await expect(early).rejects.toThrow("commits when the step returns");
  const short = job.step("pay", (tx) => tx.add("paid", 1).take("no stock", 1));
  await expect(short).rejects.toMatchObject({ name: "Insufficient", call: 1 });
  let kept: Tx | undefined;
  await job.step("pay", (tx) => (kept = tx.add("paid", 1)));
  expect(() => kept?.add("paid", 1)).toThrow("over");
  expect(await db.counter("paid").get()).toBe(1n);
});

test("a signal without data has true, but one whose data is undefined is refused", async () => {
  const { db, queue, id } = await pushed();
  await expect(queue.signal(id, "approved", undefined)).rejects.toThrow(TypeError);
  expect(() => db.tx().signal(queue, id, "approved", undefined)).toThrow(TypeError);
  await db.tx().signal(queue.name, id, "approved", false).commit();
  await queue.signal(id, "approved");
  const job = (await queue.pop()) as Job;
  const first = await job.wait<boolean>("approved", 600);
  expect([first, await job.wait("approved", 600)]).toEqual([false, true]);
});
