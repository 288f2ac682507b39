// What only this language has of JSON jobs, children and `drain`.
import { ChildFailed, type Child, type Job } from "insi";
import { drain } from "insi/testing";
import { expect, expectTypeOf, test, vi } from "vitest";

import { client } from "./helpers.js";

const DAY = 86_400;

interface Order {
  id: number;
}

test("a typed queue takes and gives its type", async () => {
  const db = client();
  const orders = db.queue<Order>("typed", { results: 60 });
  const id = await orders.push({ id: 9 });
  // @ts-expect-error -- it is no order
  db.tx().push(orders, { id: "9" }).discard();
  expectTypeOf((await orders.item(id))?.data).toEqualTypeOf<Order | undefined>();
  await drain([[orders, ({ data }: Job<Order>) => ({ id: data.id + 1 })]]);
  expect((await orders.result<Order>(id))?.data).toEqual({ id: 10 });
});

test("a push refuses what would lose its content", async () => {
  const db = client();
  const queue = db.queue("refused");
  await db.set("entry", "1");
  const objects = [Promise.resolve(), new Blob(), new Map(), Float32Array.of(1), [1].values()];
  const others = [new Date(), { toJSON: () => 1 }, { a: NaN }, [new Set()], await db.get("entry")];
  for (const value of [...objects, ...others]) {
    await expect(queue.push(value as object)).rejects.toThrow(TypeError);
  }
  await expect(queue.schedule("never", "* * * * *", new Map())).rejects.toThrow("Map");
  expect((await queue.length()).ready).toBe(0);
});

test("data is read once, can be assigned, and reaches a start and a restart", async () => {
  const queue = client().queue<{ count: bigint }>("counted");
  await queue.signalByKey("k", "go", true, { start: { count: 2n ** 60n } });
  const job = (await queue.pop()) as Job<{ count: bigint }>;
  job.data.count++;
  job.restart(job.data);
  await job.ack();
  const next = (await queue.pop()) as Job<{ count: bigint }>;
  expect(next.data).toEqual({ count: 2n ** 60n + 1n });
  next.data = { count: 0n };
  expect(next.data).toEqual({ count: 0n });
});

test("an array of open transactions fails a handler, and job.tx has no discard", async () => {
  const db = client();
  const queue = db.queue("returned");
  await queue.push("x");
  const handler = () => ["a", "b"].map((key) => db.tx().set(key, ""));
  await expect(drain([[queue, handler]])).rejects.toThrow("nobody commits");
  await expect(drain([[queue, (job) => job.tx.discard()]])).rejects.toThrow("only a transaction");
});

test.each<[string, (job: Job) => unknown]>([
  ["callMany", (job) => Promise.all(["a", "b"].map((name) => job.call(name, "unborn", name)))],
  ["your keys", (job) => job.callMany("list", [{ queue: "unborn", data: "" }] as never)],
  ["unique", (job) => job.call("one", "unborn", "", { unique: "u" } as never)],
])("a wrong call pushes nothing, and its error has '%s'", async (text, handler) => {
  const db = client();
  const queue = db.queue(`wrong ${text}`);
  await queue.push("x");
  await expect(drain([[queue, handler]])).rejects.toThrow(text);
  expect((await db.queue("unborn").length()).ready).toBe(0);
});

test("a call has up to 990 children", async () => {
  const queue = client().queue("many");
  const children = (length: number): Record<string, Child> =>
    Object.fromEntries(Array.from({ length }, (_, key) => [key, { queue: "990", data: "" }]));
  await queue.push("x");
  await expect(drain([[queue, (job) => job.callMany("all", children(991))]])).rejects.toThrow(
    "990",
  );
  await drain([[queue, (job) => job.callMany("all", children(990))]]);
  expect((await client().queue("990").length()).ready).toBe(990);
});

test("a past run shows the text of a call's failure", async () => {
  const db = client();
  const [parents, kids] = [db.queue("parents", { keepRuns: 600 }), db.queue("failing")];
  await parents.push("x");
  async function parent(job: Job) {
    await job.call("ship", kids, "x").catch((error: unknown) => {
      if (!(error instanceof ChildFailed)) throw error;
    });
    await job.sleep("undo", DAY);
  }
  await drain([
    [parents, parent],
    [kids, (job) => job.fail("no courier")],
  ]);
  const [run] = await Array.fromAsync(parents.runs());
  const entry = run?.journal.find(({ step }) => step === "#failed ship");
  expect(entry?.error).toContain("dead: no courier");
});

test("drain keeps the end of an earlier pause, and of one that a signal wakes", async () => {
  const db = client();
  const [queue, ends] = [db.queue("clock"), [] as string[]];
  async function handler(job: Job<{ days: number[]; wakes?: string }>) {
    for (const days of job.data.days) {
      await job.sleep(String(days), days * DAY);
      const { wakes } = job.data;
      if (wakes)
        await job.step(`wake ${days}`, (tx) =>
          tx.signal(queue, wakes, "x", true, { optional: true }),
        );
    }
    ends.push(job.data.days.join("+"));
  }
  const wakes = await queue.push({ days: [50] });
  await expect(handler((await queue.pop()) as never)).rejects.toThrow("left its handler");
  await queue.push({ days: [35, 20], wakes });
  await queue.push({ days: [45] });
  await drain([[queue, handler]]);
  expect(ends).toEqual(["45", "50", "35+20"]);
});

test("a result after the ack of a child is reported", async () => {
  using warn = vi.spyOn(console, "warn").mockReturnValue();
  const db = client();
  const [parents, kids] = [db.queue("early"), db.queue("acking")];
  await parents.push("x");
  await drain([
    [parents, (job) => job.call("price", kids, "x")],
    [kids, (job) => job.ack().then(() => 7)],
  ]);
  expect(warn.mock.calls.join()).toContain("lacks its result");
});
