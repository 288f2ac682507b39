// Each place that takes seconds also takes a Temporal.Duration.
import type { Client, Job, Seconds } from "insi";
import { InsiStore } from "insi/express-session";
import { KeyvInsi } from "insi/keyv";
import { describe, expect, expectTypeOf, test, vi } from "vitest";

import { client } from "./helpers.js";

type Use = (db: Client, time: Seconds, name: string) => unknown;

async function popped(db: Client, name: string): Promise<Job> {
  await db.queue(name).push("x");
  return (await db.queue(name).pop()) as Job;
}

/** A worker for one job, whose handler fails. */
async function failOnce(db: Client, name: string, options: object): Promise<void> {
  const [stop, errors] = [new AbortController(), [] as unknown[]];
  await db.queue(name).push("x");
  const handler = () => (stop.abort(), Promise.reject(new Error("failed")));
  const onError = (error: unknown) => errors.push(error);
  await db.queue(name).work(handler, { ...options, signal: stop.signal, onError });
  if (errors.length > 1) throw errors[1];
}

const unlessSuspended = (error: Error) =>
  error.name === "Suspended" ? undefined : Promise.reject(error);

/** Each use, and the field in which the node gets its duration, if it does. */
const USES: Record<string, [Use, field?: string]> = {
  connect: [(_, timeout) => client({ timeout })],
  "cache.set": [(db, ttl, key) => db.cache.set(key, "1", { ttl }), "ttl"],
  "cache.create": [(db, ttl, key) => db.cache.create(key, "1", { ttl }), "ttl"],
  "cache.cas": [
    (db, ttl, key) => db.cache.set(key, "1").then(() => db.cache.cas(key, "1", "2", { ttl })),
    "ttl",
  ],
  "cache.add": [(db, ttl, key) => db.cache.add(key, 1, { ttl }), "ttl"],
  "cache.touch": [(db, ttl, key) => db.cache.touch(key, ttl), "ttl"],
  "tx.cacheSet": [(db, ttl, key) => db.tx().cacheSet(key, "1", { ttl }).commit(), "ttl"],
  "tx.cacheTouch": [
    (db, ttl, key) => db.tx().cacheSet(key, "1").cacheTouch(key, ttl).commit(),
    "ttl",
  ],
  "tx.push": [(db, delay, key) => db.tx().push(key, "x", { delay }).commit(), "delay"],
  "lock's ttl": [(db, ttl, key) => db.lock(key, { ttl }), "ttl"],
  "lock's wait": [(db, wait, key) => db.lock(key, { wait })],
  rateLimit: [(db, per, key) => db.rateLimit(key, { limit: 1, per }), "ttl"],
  throttle: [(db, per, key) => db.throttle(key, { limit: 1, per, wait: per }), "ttl"],
  register: [(db, ttl, key) => db.register(key, "1", { ttl }), "ttl"],
  every: [(db, time, key) => db.every(key, time, vi.fn(), { signal: AbortSignal.abort() })],
  createToken: [(db, time) => db.createToken(time, { topics: ["t"] }), "expires_in"],
  createKey: [(db, expiresIn, key) => db.admin.createKey(key, { expiresIn }), "expires_in"],
  lease: [(db, lease, key) => db.queue(key, { lease }).create(), "lease"],
  expireAfter: [(db, expireAfter, key) => db.queue(key, { expireAfter }).create(), "expire_after"],
  ratePer: [(db, ratePer, key) => db.queue(key, { rateLimit: 1, ratePer }).create(), "rate_per"],
  keepRuns: [(db, keepRuns, key) => db.queue(key, { keepRuns }).create(), "keep_runs"],
  results: [
    async (db, results, key) => {
      const queue = db.queue(key, { results });
      const id = await queue.push("x");
      await (await queue.pop({ wait: results }))?.ack();
      await queue.result(id, { wait: results });
    },
    "ttl",
  ],
  push: [(db, delay, key) => db.queue(key).push("x", { delay }), "delay"],
  pauseFor: [
    (db, time, key) => popped(db, key).then(() => db.queue(key).pauseFor(time)),
    "pause_for",
  ],
  sealAfter: [
    (db, sealAfter, key) => db.batch(key).begin({ finalQueue: key, sealAfter }),
    "seal_after",
  ],
  "a part's delay": [
    async (db, delay, key) => {
      await db.batch(key).begin({ finalQueue: key });
      await db.batch(key).pushMany(key, ["x"], { delay });
    },
    "delay",
  ],
  nack: [async (db, delay, key) => (await popped(db, key)).nack({ delay }), "delay"],
  postpone: [async (db, time, key) => (await popped(db, key)).postpone(time), "delay"],
  extend: [async (db, time, key) => (await popped(db, key)).extend(time), "lease"],
  sleep: [async (db, time, key) => (await popped(db, key)).sleep("s", time).catch(unlessSuspended)],
  wait: [async (db, time, key) => (await popped(db, key)).wait("s", time).catch(unlessSuspended)],
  jobTimeout: [(db, jobTimeout, key) => failOnce(db, key, { jobTimeout })],
  retryDelay: [(db, time, key) => failOnce(db, key, { retryDelay: () => time }), "delay"],
  "a session's ttl": [
    (client, ttl, key) => new InsiStore({ client, ttl }).set(key, { cookie: {} } as never),
    "ttl",
  ],
  "Keyv's maxTtl": [(client, maxTtl, key) => new KeyvInsi({ client, maxTtl }).set(key, "1"), "ttl"],
};

describe.each(Object.entries(USES))("%s", (name, [use, field]) => {
  const token = name === "createKey" ? process.env.INSI_TEST_ROOT : undefined;

  test("takes a duration as its seconds", async () => {
    const bodies: unknown[] = [];
    const db = client({ token, fetch: (url, init) => (bodies.push(init.body), fetch(url, init)) });
    await use(db, Temporal.Duration.from({ minutes: 1, seconds: 17 }), `duration of ${name}`);
    if (field) expect(bodies.join()).toMatch(new RegExp(`"${field}":77[,}]`));
  });

  test.each([
    [Temporal.Duration.from({ weeks: 1 }), "no weeks"],
    [Temporal.Duration.from({ months: 1 }), "months"],
    [Temporal.Now.instant(), "Temporal.Duration, but got: Temporal.Instant"],
    [new Date(), "but got: Date"],
  ])("refuses %s", async (time, text) => {
    const attempt = async () => await use(client({ token }), time as never, crypto.randomUUID());
    await expect(attempt()).rejects.toThrow(text);
  });
});

test("a day has 24 hours, a fraction counts, and a list shows numbers", async () => {
  const db = client();
  const expireAfter = Temporal.Duration.from({ days: 2, milliseconds: 500 });
  await db.queue("two days", { expireAfter }).create();
  const [queue] = await Array.fromAsync(db.queues("two days"));
  expectTypeOf(queue?.expireAfter).toEqualTypeOf<number | undefined>();
  expectTypeOf<Temporal.Instant>().not.toExtend<Seconds>();
  expect(queue?.expireAfter).toBe(172_800.5);
});

test("a sleep of a duration lasts that long", async () => {
  const db = client();
  const job = await popped(db, "sleeper");
  await job.sleep("nap", Temporal.Duration.from({ hours: 1 })).catch(unlessSuspended);
  expect((await db.queue("sleeper").item(job.id))?.due).toBeCloseTo(3600, -3);
});

const week = Temporal.Duration.from({ weeks: 1 });

test.each([
  ["sleep", (job: Job) => job.sleep("nap", week)],
  ["wait", (job: Job) => job.wait("paid", week)],
  ["postpone", (job: Job) => job.postpone(week)],
  ["nack", (job: Job) => job.nack({ delay: week })],
])("a job is not acknowledged if its handler ignores the refusal of %s", async (name, call) => {
  const [queue, stop] = [
    client({ onError: vi.fn() }).queue(`ignored ${name}`),
    new AbortController(),
  ];
  const id = await queue.push("x");
  await queue.work((job) => call(job).catch(() => stop.abort()), stop);
  expect(await queue.item(id)).toBeDefined();
});
