// The bench program of the TypeScript library. tests/clients/README.md describes its arguments.
import assert from "node:assert/strict";
import { request } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "insi";

const db = connect();
const { hostname, port } = new URL(process.env.INSI_ENDPOINT.split(",")[0]);
const authorization = `Bearer ${process.env.INSI_API_KEY}`;
const value = "x".repeat(64);
const WARM_UP = 5000; // calls, until V8 has optimized the code

function bare(path, { method, headers, body }) {
  return new Promise((resolve) => {
    request({ hostname, port, path: `/db/api/v1${path}`, method, headers }, (response) => {
      assert.equal(response.statusCode, 200);
      let text = "";
      response.on("data", (piece) => (text += piece)).on("end", () => resolve(JSON.parse(text)));
    }).end(body);
  });
}

const CALLS = {
  get: () => db.get("bench"),
  set: () => db.set("bench", value),
  "bare-get": () => bare("/get?key=bench", { headers: { authorization } }),
  "bare-set": () =>
    bare("/set", {
      method: "POST",
      headers: { authorization, "idempotency-key": crypto.randomUUID() },
      body: JSON.stringify({ key: "bench", value }),
    }),
};

async function repeat(call, count, tasks) {
  const task = async () => {
    while (count-- > 0) await call();
  };
  await Promise.all(Array.from({ length: tasks }, task));
}

async function work(count, concurrency, ...waits) {
  const stop = new AbortController();
  let begun = 0;
  const finish = () => --count === 0 && stop.abort();
  const handler = waits.length ? () => sleep(waits[begun++ % waits.length]).then(finish) : finish;
  await db.queue("bench").work(handler, { concurrency, signal: stop.signal });
}

async function holds(count, tasks, ordered) {
  const [begun, options] = [performance.now(), { ordered: ordered === 1 }];
  const job = await db.queue("held").pop();
  await repeat(() => db.tx().holds(job, options).set("bench", value).commit(), count, tasks);
  await job.ack();
  return { seconds: (performance.now() - begun) / 1000 };
}

async function blob(size) {
  async function* generate() {
    for (let left = size; left > 0; left -= 65536) yield Buffer.alloc(Math.min(left, 65536), 1);
  }
  await db.blobs.put("bench", generate());
  let received = 0;
  for await (const piece of (await db.blobs.get("bench")).body) received += piece.length;
  assert.equal(received, size);
}

async function soak(seconds, tasks) {
  const value = "x".repeat(100);
  const jobs = db.queue("soak", { lease: 60 });
  const end = performance.now() + 1000 * seconds;
  let rounds = 0;
  const loop = async () => {
    while (performance.now() < end) {
      const number = rounds++;
      const key = `value/${number % 10_000}`;
      await db.set(key, value.repeat(3));
      await db.cache.set(`page/${number}`, value.repeat(10), { ttl: 3600, evict: true });
      await db.tx().get(key).push(jobs, value).add("rounds", 1).commit();
      await db.publish("soak", value);
      const job = await jobs.pop({ wait: 10 });
      await db.tx().ack(job).add("jobs", 1).commit();
    }
  };
  await repeat(loop, tasks, tasks);
  return { rounds };
}

async function afterRests(call, count, restMs) {
  let ms = 0;
  while (count-- > 0) {
    await sleep(restMs);
    const begun = performance.now();
    await call();
    ms += performance.now() - begun;
  }
  return { seconds: ms / 1000 };
}

async function measure(mode, count, tasks, ...ms) {
  const call = CALLS[mode];
  if (call) await repeat(call, Math.max(count / 10, WARM_UP), tasks);
  if (call && ms[0]) return afterRests(call, count, ms[0]);
  const [begun, used] = [performance.now(), process.cpuUsage()];
  await (call ? repeat(call, count, tasks) : { work, blob }[mode](count, tasks, ...ms));
  const { user, system } = process.cpuUsage(used);
  return { seconds: (performance.now() - begun) / 1000, cpu: (user + system) / count };
}

const mode = process.argv[2];
const numbers = process.argv.slice(3).map(Number);
console.log(
  JSON.stringify(await ({ soak, holds }[mode]?.(...numbers) ?? measure(mode, ...numbers))),
);
await db.close();
