// `get|set COUNT N` for ioredis, on the Redis at REDIS_PORT. Its docs advise auto-pipelining for
// concurrent calls.
import Redis from "ioredis";

const [count, callers] = process.argv.slice(3).map(Number);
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
const begun = performance.now();
await repeat(count);
console.log(JSON.stringify({ seconds: (performance.now() - begun) / 1000 }));
await db.quit();
