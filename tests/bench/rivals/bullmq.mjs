// BullMQ on the Redis at REDIS_PORT. `fill COUNT` fills a queue, and `work COUNT N [MS...]`
// measures one worker with concurrency N. It removes finished jobs, as an ack of INSI does.
import { setTimeout as sleep } from "node:timers/promises";

import { Queue, Worker } from "bullmq";

const connection = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };

async function fill(count) {
  const queue = new Queue("bench", { connection });
  const job = { name: "bench", data: "x".repeat(64), opts: { removeOnComplete: true } };
  for (let begin = 0; begin < count; begin += 1000) {
    await queue.addBulk(Array(Math.min(1000, count - begin)).fill(job));
  }
  await queue.close();
}

async function work(count, concurrency, ...waits) {
  let started = 0;
  const handler = waits.length ? () => sleep(waits[started++ % waits.length]) : async () => {};
  const [begun, used] = [performance.now(), process.cpuUsage()];
  const worker = new Worker("bench", handler, { connection, concurrency });
  await new Promise((resolve, reject) => {
    let done = 0;
    worker.on("completed", () => ++done === count && resolve());
    worker.on("error", reject);
  });
  const { user, system } = process.cpuUsage(used);
  const seconds = (performance.now() - begun) / 1000;
  console.log(JSON.stringify({ seconds, cpu: (user + system) / count }));
  await worker.close();
}

await { fill, work }[process.argv[2]](...process.argv.slice(3).map(Number));
