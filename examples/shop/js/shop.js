// A shop on INSI: node shop.js restock AMOUNT | order ID QUANTITY | serve
import { Conflict, connect, Insufficient } from "insi";

/** With SHOP_TRACING, the shop prints its spans. */
async function startTracing() {
  const { context, propagation, trace } = await import("@opentelemetry/api");
  const { AsyncLocalStorageContextManager } = await import("@opentelemetry/context-async-hooks");
  const { W3CTraceContextPropagator } = await import("@opentelemetry/core");
  const sdk = await import("@opentelemetry/sdk-trace");
  const printer = new sdk.SimpleSpanProcessor({ exporter: new sdk.ConsoleSpanExporter() });
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  trace.setGlobalTracerProvider(new sdk.TracerProvider({ spanProcessors: [printer] }));
  return (await import("insi/otel")).tracing({ asChild: true });
}

const db = connect({ tracing: process.env.SHOP_TRACING ? await startTracing() : undefined });
const invoices = db.queue("invoices", {
  topics: ["orders.new"], // each of these events becomes a job
  lease: 30,
  maxAttempts: 5,
  dead: "invoices.dead",
});
const reports = db.queue("reports", { lease: 30 });

async function order(id, quantity) {
  await invoices.create();
  try {
    await db
      .tx()
      .create(`order:${id}`, quantity)
      .take("stock", BigInt(quantity))
      .publish("orders.new", { id })
      .commit();
    console.log(`order ${id} accepted`);
  } catch (error) {
    if (!(error instanceof Conflict)) throw error;
    console.log(error instanceof Insufficient ? "sold out" : `order ${id} exists`);
    process.exitCode = 1;
  }
}

async function serve() {
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => db.close());
  const config = await db.mirror("cfg/");
  console.log("open");

  async function bill(job) {
    const { id } = job.event.data;
    const quantity = await db.get(`order:${id}`);
    const total = BigInt(quantity.text) * BigInt(config.get("cfg/price") ?? 10);
    job.tx.set(`invoice:${id}`, String(total)).add("revenue", total); // commits with the ack
  }
  async function report({ data: { counter } }) {
    console.log(`${counter}: ${await db.counter(counter).get()}`);
  }
  await Promise.all([
    invoices.work(bill, { concurrency: 8 }),
    reports.work(report),
    reports.schedule("report", "* * * * *", { counter: "revenue" }),
  ]);
}

async function restock(amount) {
  console.log(`${await db.counter("stock").add(BigInt(amount))} in stock`);
}

const [name, ...args] = process.argv.slice(2);
const command = [restock, order, serve].find((command) => command.name === name);
if (command?.length === args.length) {
  await command(...args).finally(() => db.close());
} else {
  console.error("usage: shop restock AMOUNT | order ID QUANTITY | serve");
  process.exitCode = 2;
}
