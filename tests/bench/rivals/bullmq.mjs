// `work COUNT N` for BullMQ: fills a queue in the Redis at REDIS_PORT, and measures one worker with
// concurrency N. It removes finished jobs, as an ack of INSI does.
import { Queue, Worker } from "bullmq";

const [count, concurrency] = process.argv.slice(3).map(Number);
const connection = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };

const queue = new Queue("bench", { connection });
const job = { name: "bench", data: "x".repeat(64), opts: { removeOnComplete: true } };
for (let begin = 0; begin < count; begin += 1000) {
  await queue.addBulk(Array(Math.min(1000, count - begin)).fill(job));
}
await queue.close();

const begun = performance.now();
const worker = new Worker("bench", async () => {}, { connection, concurrency });
await new Promise((resolve, reject) => {
  let done = 0;
  worker.on("completed", () => ++done === count && resolve());
  worker.on("error", reject);
});
console.log(JSON.stringify({ seconds: (performance.now() - begun) / 1000 }));
await worker.close();
