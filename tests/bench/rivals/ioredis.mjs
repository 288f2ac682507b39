// `get|set COUNT N [REST_MS]` for ioredis, on the Redis at REDIS_PORT. Its docs advise
// auto-pipelining for concurrent calls.
import { setTimeout as sleep } from "node:timers/promises";

import Redis from "ioredis";

const [count, callers, restMs] = process.argv.slice(3).map(Number);
const port = Number(process.env.REDIS_PORT);
const db = new Redis({ host: "127.0.0.1", port, enableAutoPipelining: callers > 1 });
const value = "x".repeat(64);
const WARM_UP = 5000; // calls, until V8 has optimized the code
const call = { get: () => db.get("bench"), set: () => db.set("bench", value) }[process.argv[2]];

async function repeat(left) {
  const loop = async () => {
    while (left-- > 0) await call();
  };
  await Promise.all(Array.from({ length: callers }, loop));
}

await db.set("bench", value);
await repeat(Math.max(count / 10, WARM_UP));
let ms = 0;
for (let round = restMs ? count : 1; round > 0; round--) {
  if (restMs) await sleep(restMs);
  const begun = performance.now();
  await (restMs ? call() : repeat(count));
  ms += performance.now() - begun;
}
console.log(JSON.stringify({ seconds: ms / 1000 }));
await db.quit();
