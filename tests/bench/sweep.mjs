// The actions of sweep.py in TypeScript's library.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

import { connect } from "insi";

const db = connect();

async function length(items, most = Infinity) {
  let count = 0;
  for await (const item of items) if (item && ++count === most) break;
  return count;
}

function actions({ action, count, key, argument }, value) {
  const queue = db.queue(key, action === "json-jobs" ? { results: 600 } : {});
  const stop = new AbortController();
  const keys = () => Array.from({ length: count }, (_, n) => key + String(n).padStart(7, "0"));
  const each = (call) => async () => {
    for (let number = 0; number < count; number++) await call(number);
  };
  // Runs a worker until `jobs` handlers have ended. A child's handler does not count.
  const work = (jobs, concurrency, handle) => () => {
    const handler = async (job) => {
      if (action === "children" && job.id !== argument) return 1;
      await handle?.(job);
      if (--jobs === 0) stop.abort();
    };
    return queue.work(handler, { concurrency, signal: stop.signal });
  };
  const steps = (step) => work(1, 1, (job) => each((number) => step(job, number))());
  return {
    set: each(() => db.set(key, value)),
    get: each(() => db.get(key)),
    "get-stale": each(() => db.get(key, { stale: true })),
    "get-many": () => db.getMany(keys()),
    "set-many": () =>
      keys()
        .reduce((tx, name) => tx.set(name, value), db.tx())
        .commit(),
    range: async () => assert.equal(await length(db.list(key)), count),
    "cache-set": each(() => db.cache.set(key, value, { ttl: 600 })),
    "cache-get": each(() => db.cache.get(key)),
    counter: each(() => db.counter(key).add(1)),
    lock: each(async () => (await db.lock(key)).release()),
    async transaction() {
      const tx = db.tx();
      for (let number = 0; number < count; number += 2) tx.add(key, 1).push(key, value);
      await tx.commit();
    },
    async watch() {
      const mirror = await db.mirror(key);
      assert.equal(mirror.size, count);
      await mirror.close();
    },
    publish: each(() => db.publish(key, value)),
    subscribe: () => length(db.subscribe(key, { after: argument }), count),
    "blob-put": each(() => db.blobs.put(key, value)),
    "blob-get": each(async () => length((await db.blobs.get(key)).body)),
    push: each(() => queue.push(value)),
    "push-fair": each(() => queue.push(value, { fairKey: key })),
    async "push-many"() {
      await db.batch(key).begin({ finalQueue: key });
      await db.batch(key).pushMany(queue, Array(count).fill(value));
    },
    pop: each(async () => (await queue.pop()).ack()),
    work: work(count, 1),
    "work-16": work(count, 16),
    async "json-jobs"() {
      const worker = queue.work((job) => job.data, { signal: stop.signal });
      await each(async () => (await queue.result(await queue.push(value), { wait: 60 })).data)();
      stop.abort();
      await worker;
    },
    steps: steps((job, number) => job.step(`s${number}`, () => value)),
    sleeps: steps(async (job, number) => {
      await job.step(`s${number}`, () => value);
      await job.sleep(`z${number}`, 0.002);
    }),
    waits: steps((job) => job.wait("go", 60)),
    children: work(1, 16, (job) => {
      const children = keys().map((_, number) => [number, { queue, data: value }]);
      return job.callMany("all", Object.fromEntries(children));
    }),
    signal: each(() => queue.signal(argument, "go", value)),
    items: async () => assert.equal(await length(queue.items()), count),
    item: each(() => queue.item(argument)),
  };
}

for await (const line of createInterface({ input: process.stdin })) {
  const task = JSON.parse(line);
  const content = readFileSync(task.file, task.content === "bytes" ? null : "utf8");
  const value = task.action === "json-jobs" ? JSON.parse(content) : content;
  const run = actions(task, value)[task.action];
  const begin = process.cpuUsage();
  await run?.();
  const { user, system } = process.cpuUsage(begin);
  console.log(JSON.stringify(run ? (user + system) / 1e6 : null));
}
