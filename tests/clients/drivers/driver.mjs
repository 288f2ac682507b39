// The driver of the TypeScript library. ../README.md describes the protocol.
import { createReadStream, createWriteStream, readFileSync } from "node:fs";
import { PassThrough, Readable } from "node:stream";
import { pipeline } from "node:stream/promises";

import { BadRequest, Cancelled, Conflict, connect, NotFound, StepFailed, Unavailable } from "insi";
import { drain } from "insi/testing";

const objects = new Map(); // by the id of the request that returned them
const stoppers = new Map(); // by the id of a call that lasts
const answerers = new Map(); // by the number of a question
const reports = new Map(); // how often each mirror has reported a change
const realNow = Date.now;
let questions = 0;

if (process.env.INSI_TEST_REFUSAL_PATIENCE) {
  const { REFUSAL } = await import(new URL("refusals.js", import.meta.resolve("insi")).href);
  REFUSAL.patience = Number(process.env.INSI_TEST_REFUSAL_PATIENCE);
}

const traces = process.env.INSI_TEST_TRACING && (await import("./tracing.mjs"));

const bigIn = (_, value, { source }) => (/^-?\d{17,}$/.test(source) ? BigInt(source) : value);
const bigOut = (_, value) => (typeof value === "bigint" ? JSON.rawJSON(String(value)) : value);
const write = (message) => process.stdout.write(`${JSON.stringify(message, bigOut)}\n`);
const valueIn = (value) =>
  typeof value === "string" ? value : Buffer.from(value.base64, "base64");
const jobIn = (a) => ("data" in a ? a.data : valueIn(a.value));
const base64 = (bytes) => ({ base64: Buffer.from(bytes).toString("base64") });
const valueOut = (value) => (typeof value === "string" ? value : base64(value));
const eventIn = (args) => ("base64" in args ? valueIn(args) : args.data);
const entryOut = (entry) => entry && { ...entry, value: valueOut(entry.value) };
const jobOut = (job) => job && { value: valueOut(job.value), ...pick(job, "attempt", "priority") };
const eventOut = ({ topic, data }) => ({
  topic,
  ...(data instanceof Uint8Array ? base64(data) : { data }),
});
const itemOut = (item) => item && { ...recordOut(item), value: item.value && valueOut(item.value) };
const runOut = (run) => ({ ...itemOut(run), preview: run.preview && valueOut(run.preview) });
const snakeCase = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
const recordOut = (record) =>
  record && Object.fromEntries(Object.entries(record).map(([k, v]) => [snakeCase(k), v]));
const progressOut = (batch) => batch && { ...batch, finalQueue: undefined, then: batch.finalQueue };

const pick = (args, ...names) => Object.fromEntries(names.map((name) => [name, args[name]]));
const followUp = (a) => ({ followUp: a.follow_up });
const deadline = (a) => ({
  signal: a.deadline && AbortSignal.timeout(Math.ceil(a.deadline * 1000)),
});
const pushOptions = (a) => ({
  ...pick(a, "delay", "priority", "unique", "headers", "once"),
  orderKey: a.order_key,
  fairKey: a.fair_key,
  ...followUp(a),
});
const startOptions = (a) => ({
  ...pick(a, "unique", "optional", "priority", "headers"),
  fairKey: a.fair_key,
  start: a.start === undefined ? undefined : valueIn(a.start),
});
const childIn = (a) => ({ queue: objects.get(a.queue), data: a.data, ...pushOptions(a) });
const beginOptions = (a) => ({
  finalQueue: objects.get(a.then),
  sealAfter: a.seal_after,
  always: a.always,
});
/** A condition must not be undefined. */
const given = (options) =>
  Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
const writeOptions = (a) =>
  given({
    ...pick(a, "ttl", "evict", "exists", "index"),
    oldValue: a.old_value === undefined ? undefined : valueIn(a.old_value),
    lock: objects.get(a.lock),
  });
const idsOf = (a) => ("ids" in a ? [a.ids] : []);

function errorOut(error) {
  const { name: type, message, reason, call } = error;
  const kinds = [Unavailable, BadRequest, Conflict, NotFound]
    .filter((kind) => error instanceof kind)
    .map((kind) => kind.name);
  return { type, kinds, message, reason, call, ...pick(error, "error", "results", "errors") };
}

function crash(text) {
  throw new Error(text);
}

async function collect(items, convert) {
  const all = [];
  for await (const item of items) all.push(convert(item));
  return all;
}

/** Keeps an object for later requests, and returns the result that stands for it. */
function keep(id, object, result = null) {
  objects.set(id, object);
  return result;
}

function signalOf(id) {
  stoppers.set(id, new AbortController());
  return stoppers.get(id).signal;
}

/** Resolves to the suite's answer. */
function pose(id, question, number = ++questions) {
  const answered = new Promise((resolve) => answerers.set(number, resolve));
  write({ id, ask: number, with: { ...question, ...traces?.current() } });
  return answered.finally(() => answerers.delete(number));
}

async function playStep(id, run, job, step, tx) {
  let answer = await pose(id, { run, step, attempt: job.attempt });
  while (answer.do) answer = await act(id, run, job, answer);
  if (answer.block)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, answer.block * 1e3);
  addCalls(job.tx, answer.job_calls ?? []);
  addCalls(tx, answer.calls ?? []);
  await obey(job, answer);
  return returned(answer);
}

function returned(answer) {
  if (answer.return_tx) return addCalls(objects.get(answer.client).tx(), answer.return_tx);
  if (answer.unstorable) return NaN;
  return answer.value === undefined ? answer.result : valueIn(answer.value);
}

/** Performs the actions of an answer, and resolves to the answer about their outcome. */
async function act(id, run, job, { calls = [], do: actions, settle, ...others }) {
  const perform = (action) => ACTIONS[action.op](action);
  const ACTIONS = {
    step: (a) =>
      job.step(a.name, (tx) => playStep(id, run, job, a.name, tx), pick(a, "tries", "added")),
    sleep: (a) => job.sleep(a.name, a.duration),
    wait: (a) => job.wait(a.name, a.timeout),
    call: (a) =>
      job.call(a.name, objects.get(a.queue), a.data, { ...pushOptions(a), timeout: a.timeout }),
    call_many(a) {
      const children = Object.entries(a.children).map(([key, child]) => [key, childIn(child)]);
      return job.callMany(a.name, Object.fromEntries(children), { timeout: a.timeout });
    },
    lock: async (a) => keep(`${run} ${a.name}`, await objects.get(a.client).lock(a.name)),
    unlock: (a) => objects.get(`${run} ${a.name}`).release(),
    async branch(a) {
      const results = [];
      for (const action of a.do) results.push(await perform(action));
      return results;
    },
  };
  addCalls(job.tx, calls);
  restart(job, others);
  const begun = actions.map(perform);
  if (settle) await Promise.allSettled(begun);
  const outcome = await Promise.all(begun).then(
    (results) => ({ results }),
    (error) => ({ error }),
  );
  const error = outcome.error && errorOut(outcome.error);
  const answer = await pose(id, { run, attempt: job.attempt, ...outcome, error });
  if (answer.raise) throw outcome.error;
  return answer;
}

/** Lets the suite play the user's function. */
async function ask(id, question, job, isBlind) {
  const number = ++questions;
  const listening = new AbortController();
  const answered = pose(id, { ...question, headers: job?.headers }, number);
  for (const name of job && !isBlind ? ["lost", "stopping"] : []) {
    const report = () => job[name].aborted && write({ id, [name]: number });
    job[name].addEventListener("abort", report, listening);
  }
  let answer = await answered;
  listening.abort();
  while (answer.do) answer = await act(id, number, job, answer);
  if (job) addCalls(job.tx, answer.calls ?? []);
  await obey(job, answer);
  return returned(answer);
}

function restart(job, { restart: value }) {
  if (value !== undefined) job.restart(value === true ? undefined : valueIn(value));
}

async function obey(job, answer) {
  restart(job, answer);
  if (answer.set_result !== undefined) job.setResult(answer.set_result);
  if (answer.held) {
    const tx = objects.get(answer.client)?.tx() ?? job.tx;
    const commit = addCalls(tx.holds(job), answer.held).commit();
    await (answer.ignore ? commit.catch(() => undefined) : commit);
  }
  for (const call of answer.unawaited ?? []) {
    void addCalls(objects.get(answer.client).tx().holds(job), [call]).commit();
  }
  if (answer.ack) await job.ack();
  if (answer.nack !== undefined) await job.nack({ delay: answer.nack });
  if (answer.postpone !== undefined) await job.postpone(answer.postpone);
  if (answer.dead !== undefined) await job.fail(answer.dead);
  if (answer.fail !== undefined) throw new Error(answer.fail);
  if (answer.final !== undefined) throw new StepFailed(answer.final);
  if (answer.cancelled) throw new Cancelled("passed on");
  if (answer.crash !== undefined) crash(answer.crash);
}

const TX_CALLS = {
  get: (tx, a) => tx.get(a.key),
  set: (tx, a) => tx.set(a.key, valueIn(a.value), writeOptions(a)),
  create: (tx, a) => tx.create(a.key, valueIn(a.value)),
  cas: (tx, a) => tx.cas(a.key, valueIn(a.old), valueIn(a.value)),
  delete: (tx, a) => tx.delete(a.key, writeOptions(a)),
  append: (tx, a) => tx.append(a.key, valueIn(a.value)),
  publish: (tx, a) => tx.publish(a.topic, eventIn(a), { headers: a.headers, ...followUp(a) }),
  add: (tx, a) => tx.add(a.key, BigInt(a.amount), { exact: a.exact }),
  take: (tx, a) => tx.take(a.key, BigInt(a.amount)),
  cache_set: (tx, a) => tx.cacheSet(a.key, valueIn(a.value), writeOptions(a)),
  cache_delete: (tx, a) => tx.cacheDelete(a.key, writeOptions(a)),
  push: (tx, a) => tx.push(objects.get(a.queue), jobIn(a), pushOptions(a)),
  cache_touch: (tx, a) => tx.cacheTouch(a.key, a.ttl),
  counter_get: (tx, a) => tx.counterGet(a.key),
  delete_prefix: (tx, a) => tx.deletePrefix(a.prefix),
  now: (tx, a) => tx.now(objects.get(a.queue), a.ids),
  signal: (tx, a) =>
    tx.signal(objects.get(a.queue), a.id, a.name, a.data, pick(a, "unique", "optional")),
  signal_by_key: (tx, a) =>
    tx.signalByKey(objects.get(a.queue), a.order_key, a.name, a.data, startOptions(a)),
  retry: (tx, a) => tx.retry(objects.get(a.queue), a.ids),
  move: (tx, a) => tx.move(objects.get(a.queue), a.to, a.ids),
  remove: (tx, a) => tx.remove(objects.get(a.queue), a.ids),
  purge: (tx, a) => tx.purge(objects.get(a.queue)),
  check: (tx, a) => tx.check(a.key, objects.get(a.entry)),
  holds: (tx, a) => tx.holds(objects.get(a.lock)),
  holds_job: (tx, a) => tx.holds(objects.get(a.job), { ordered: a.ordered }),
  batch_begin: (tx, a) => tx.batchBegin(objects.get(a.batch), beginOptions(a)),
  batch_push: (tx, a) =>
    tx.batchPush(objects.get(a.batch), objects.get(a.queue), valueIn(a.value), pushOptions(a)),
  batch_push_many: (tx, a) =>
    tx.batchPushMany(
      objects.get(a.batch),
      objects.get(a.queue),
      a.parts.map(valueIn),
      pushOptions(a),
    ),
  batch_seal: (tx, a) => tx.batchSeal(objects.get(a.batch)),
  batch_cancel: (tx, a) => tx.batchCancel(objects.get(a.batch)),
  batch_delete: (tx, a) => tx.batchDelete(objects.get(a.batch)),
  ack: (tx, a) => tx.ack(objects.get(a.job)),
  call: (tx, a) => tx.call(a.path, a.body),
};

function addCalls(tx, calls) {
  for (const call of calls) TX_CALLS[call.op](tx, call);
  return tx;
}

/** The operations of values and of the cache. Counters have the last three. */
function keyOperations(prefix, keysOf) {
  const operations = {
    async get(keys, a, id) {
      const entry = await keys.get(a.key, { ...deadline(a), stale: a.stale });
      return keep(id, entry, entryOut(entry));
    },
    set: (keys, a) => keys.set(a.key, valueIn(a.value), writeOptions(a)),
    create: (keys, a) => keys.create(a.key, valueIn(a.value), writeOptions(a)),
    cas: (keys, a) => keys.cas(a.key, valueIn(a.old), valueIn(a.value), { ttl: a.ttl }),
    delete: (keys, a) => keys.delete(a.key, writeOptions(a)),
    get_many: async (keys, a) => (await keys.getMany(a.keys, pick(a, "stale"))).map(entryOut),
    list: (keys, { prefix = "", ...options }) => collect(keys.list(prefix, options), entryOut),
    delete_prefix: (keys, a) => keys.deletePrefix(a.prefix, { all: a.all }),
  };
  return Object.fromEntries(
    Object.entries(operations).map(([name, operation]) => [
      prefix + name,
      (db, ...rest) => operation(keysOf(db), ...rest),
    ]),
  );
}

const OPERATIONS = {
  connect(_, { follow_leader: followLeader, ...a }, id) {
    const tracing = a.tracing && traces.option(a.tracing);
    return keep(id, connect({ ...a, followLeader, tracing, ca: a.ca && readFileSync(a.ca) }));
  },
  spans: () => traces.spans(),
  clock(_, a) {
    const shift = a.now - realNow();
    Date.now = () => realNow() + shift;
  },
  close: (db) => db.close(),
  stop: (_, __, ___, on) => stoppers.get(on).abort(),
  call: (db, a) => db.call(a.path, a.body),
  sign_token: async (db, a) => (await db.createToken(3600, only(a))).token,

  ...keyOperations("", (db) => db),
  ...keyOperations("cache.", (db) => db.cache),
  ...keyOperations("counters.", (db) => db.counters),
  append: (db, a, id) => db.append(a.key, valueIn(a.value), { signal: signalOf(id) }),
  async update(db, a, id) {
    await db.update(a.key, (entry) => ask(id, { value: entryOut(entry)?.value ?? null }));
  },
  "cache.touch": (db, a) => db.cache.touch(a.key, a.ttl),
  "cache.add": (db, a) => db.cache.add(a.key, BigInt(a.amount), { ttl: a.ttl }),
  "counter.get": (db, a) => db.counter(a.key).get(),
  "counter.add": (db, a) => db.counter(a.key).add(BigInt(a.amount), deadline(a)),
  "counter.take": (db, a) => db.counter(a.key).take(BigInt(a.amount)),
  "counter.set": (db, a) => db.counter(a.key).set(BigInt(a.amount)),
  "counter.delete": (db, a) => db.counter(a.key).delete(),
  async tx(db, { calls }) {
    const { index, results } = await addCalls(db.tx(), calls).commit();
    const of = (...ops) => results.filter((_, at) => ops.includes(calls[at]?.op));
    const numbers = of("counter_get").map(String);
    return {
      index,
      reads: of("get").map(entryOut),
      ids: of("push", "batch_push"),
      numbers,
    };
  },
  "tx.drop": (db, a) => void addCalls(db.tx(), a.calls),
  "tx.discard": (db, a) => addCalls(db.tx(), a.calls).discard(),
  drain(_, { queues, retry }, id) {
    const handler = (job) => ask(id, jobOut(job), job, true);
    const handlers = queues.map((queue) => [objects.get(queue), handler]);
    return drain(handlers, { retry });
  },

  queue: (db, a, id) =>
    keep(
      id,
      db.queue(a.name, {
        ...pick(a, "lease", "dead", "topics", "results"),
        removeTopics: a.remove_topics,
        maxAttempts: a.max_attempts,
        noDead: a.no_dead,
        maxLeased: a.max_leased,
        maxLength: a.max_length,
        expireAfter: a.expire_after,
        orderByTopic: a.order_by_topic,
        rateLimit: a.rate_limit,
        ratePer: a.rate_per,
        fairMaxLeased: a.fair_max_leased,
        fairRateLimit: a.fair_rate_limit,
        fairRatePer: a.fair_rate_per,
        keepRuns: a.keep_runs,
      }),
    ),
  "queue.create": (queue, a) => queue.create(followUp(a)),
  "queue.push": (queue, a, id) => queue.push(jobIn(a), { ...pushOptions(a), signal: signalOf(id) }),
  async "queue.result"(queue, a) {
    const entry = await queue.result(a.id, { wait: a.wait });
    return entry && { value: valueOut(entry.value) };
  },
  "queue.result_data": async (queue, a) => (await queue.result(a.id, { wait: a.wait }))?.data,
  "queue.schedule": (queue, a, id) =>
    queue.schedule(a.name, a.cron, jobIn(a), { ...pushOptions(a), tz: a.tz, signal: signalOf(id) }),
  "queue.now": (queue, a) => queue.now(a.ids),
  "queue.signal": (queue, a) => queue.signal(a.id, a.name, a.data, { unique: a.unique }),
  "queue.signal_by_key": (queue, a) =>
    queue.signalByKey(a.order_key, a.name, a.data, startOptions(a)),
  "queue.cancel": (queue, a) => queue.cancel(a.id),
  async "queue.pop"(queue, a, id) {
    const job = await queue.pop({ ...a, signal: signalOf(id) });
    return keep(id, job, jobOut(job));
  },
  "queue.length": async (queue) => recordOut(await queue.length()),
  "queue.items": (queue, a) =>
    collect(queue.items(a.state, { values: a.values, orderKey: a.order_key }), itemOut),
  "queue.item": async (queue, a) => itemOut(await queue.item(a.id)),
  "queue.runs": (queue) => collect(queue.runs(), runOut),
  "queue.runs_of_job": (queue, a) => collect(queue.runs({ job: a.id ?? undefined }), runOut),
  "queue.oldest_run": (queue) => queue.oldestRun(),
  "queue.retry": (queue, a) => queue.retry(...idsOf(a)),
  "queue.move": (queue, a) => queue.move(a.to, ...idsOf(a)),
  "queue.remove": (queue, a) => queue.remove(a.ids),
  "queue.purge": (queue) => queue.purge(),
  "queue.pause": (queue) => queue.pause(),
  "queue.pause_for": (queue, a) => queue.pauseFor(a.duration),
  "queue.resume": (queue) => queue.resume(),
  queues: (db, a) => collect(db.queues(a.prefix ?? ""), recordOut),
  "queue.delete": (queue) => queue.delete(),
  "queue.work": (queue, a, id) =>
    queue.work(
      (job) => {
        const event = a.events ? eventOut(job.event) : undefined;
        return ask(id, { ...jobOut(job), event }, job, a.blind);
      },
      {
        concurrency: a.concurrency,
        jobTimeout: a.timeout,
        consumer: a.consumer,
        retryDelay: a.retry_delay === undefined ? undefined : (job) => a.retry_delay * job.attempt,
        signal: signalOf(id),
      },
    ),
  batch: (db, a, id) => keep(id, db.batch(a.name)),
  batches: (db, a) => collect(db.batches(a.prefix ?? ""), progressOut),
  "batch.begin": (batch, a) => batch.begin(beginOptions(a)),
  "batch.push": (batch, a) => batch.push(objects.get(a.queue), jobIn(a), pushOptions(a)),
  "batch.push_many": (batch, a) =>
    batch.pushMany(objects.get(a.queue), Readable.from(a.parts.map(valueIn)), pushOptions(a)),
  "batch.seal": (batch) => batch.seal(),
  "batch.cancel": (batch) => batch.cancel(),
  "batch.try_cancel": (batch) => batch.tryCancel(),
  "batch.delete": (batch) => batch.delete(),
  "batch.progress": async (batch) => progressOut(await batch.progress()),
  "batch.parts": (batch) => collect(batch.parts(), (part) => part),
  "batch.failures": (batch) => collect(batch.failures(), runOut),
  "job.batch": ({ batch }, _, id) => keep(id, batch, batch && { name: batch.name }),
  "job.id": (job) => job.id,
  "job.data": (job) => job.data,
  "job.fair_key": (job) => job.fairKey,
  "job.headers": (job) => job.headers,
  async "job.ack"(job, a) {
    if (a.result !== undefined) job.setResult(valueIn(a.result));
    await job.ack();
  },
  "job.postpone": (job, a) => job.postpone(a.delay),
  "job.fail": (job, a) => job.fail(a.error),
  "job.nack": (job, a) => job.nack(a),
  "job.extend": (job, a) => job.extend(a.lease),

  async lock(db, { key, ...options }, id) {
    const lock = await db.lock(key, { ...options, signal: signalOf(id) });
    return keep(id, lock, { fence: lock.fence });
  },
  locks: (db, a) => collect(db.locks(a.prefix ?? ""), recordOut),
  "lock.lost": (lock) => lock.lost.aborted,
  "lock.release": (lock) => lock.release(),

  publish: (db, a) =>
    db.publish(a.topic, eventIn(a), { headers: a.headers, ordered: a.ordered, ...followUp(a) }),
  async subscribe(db, a, id) {
    for await (const event of db.subscribe(a.topic, { after: a.after, signal: signalOf(id) })) {
      const item = event.type === "gap" ? { gap: true } : eventOut(event);
      write({ id, item: { ...item, cursor: event.cursor } });
    }
  },
  async watch(db, { prefix, ...a }, id) {
    for await (const { reset, changes } of db.watch(prefix, { ...a, signal: signalOf(id) })) {
      if (reset) write({ id, item: { reset } });
      for (const { key, value, evicted } of changes) {
        const change = value === undefined ? { deleted: true } : { value: valueOut(value) };
        write({ id, item: { key, ...change, ...(evicted && { evicted }) } });
      }
    }
  },
  async mirror(db, a, id) {
    const onChange = (mirror) => reports.set(mirror, (reports.get(mirror) ?? 0) + 1);
    return keep(id, await db.mirror(a.prefix, { of: a.of, onChange }));
  },
  "mirror.state": (mirror) => ({ connected: mirror.connected, changes: reports.get(mirror) ?? 0 }),
  "mirror.read": (mirror) => Object.fromEntries([...mirror].map(([k, v]) => [k, valueOut(v)])),
  "mirror.close": (mirror) => mirror.close(),

  async rate_limit(db, a) {
    const { allowed, remaining, retryAfter } = await db.rateLimit(a.key, pick(a, "limit", "per"));
    return { allowed, remaining, retry_after: retryAfter };
  },
  throttle: (db, { key, ...a }, id) => db.throttle(key, { ...a, signal: signalOf(id) }),
  register: async (db, a, id) =>
    keep(id, await db.register(a.key, valueIn(a.value), { ttl: a.ttl })),
  "registration.close": (registration) => registration.close(),
  every: (db, a, id) => db.every(a.name, a.interval, () => ask(id, {}), { signal: signalOf(id) }),

  source(_, { value, skip, stream }, id) {
    if (!skip && !stream) return keep(id, new Blob([value]), null);
    const source = new PassThrough().end(value);
    if (skip) source.read(skip);
    return keep(id, source, null);
  },
  "blobs.put": (db, a) =>
    db.blobs.put(a.key, objects.get(a.source) ?? createReadStream(a.file), {
      contentType: a.content_type,
      contentDisposition: a.content_disposition,
      cacheControl: a.cache_control,
      sha256: a.sha256 && valueIn(a.sha256),
      ...given({ ifAbsent: a.if_absent, ifIndex: a.if_index }),
    }),
  async "blobs.get"(db, a) {
    const blob = await db.blobs.get(a.key, pick(a, "offset", "length"));
    if (blob) await pipeline(blob.body, createWriteStream(a.file));
    return recordOut(blob);
  },
  "blobs.stat": async (db, a) => recordOut(await db.blobs.stat(a.key)),
  "blobs.delete": (db, a) => db.blobs.delete(a.key, given({ ifIndex: a.if_index })),
  "blobs.list": (db, a) => collect(db.blobs.list(a.prefix ?? ""), recordOut),
  "blobs.url": (db, a) => db.blobs.url(a.key, a.token),

  "admin.create_key": (db, { name, ...options }) => db.admin.createKey(name, options),
  "admin.add_key": (db, a) => db.admin.createKey(a.name, { scope: a.scope, ...only(a) }),
  "admin.list_keys": (db) => collect(db.admin.listKeys(), (key) => key.id),
  "admin.revoke_key": (db, a) => db.admin.revokeKey(a.id),
  "admin.delete_key": (db, a) => db.admin.deleteKey(a.id, { data: a.data }),
  "admin.set_limits": (db, a) => db.admin.setLimits(a.scope, { valueBytes: a.value_bytes }),
  "admin.cluster": (db) => db.admin.cluster(),
  "admin.backup": async (db, a) => pipeline(await db.admin.backup(), createWriteStream(a.file)),
};

/** Takes null as undefined, which a lookup in an object returns. */
function only(a) {
  const camelCase = (name) => name.replace(/_(.)/g, (_, first) => first.toUpperCase());
  const convert = (object) =>
    Object.fromEntries(Object.entries(object).map(([k, v]) => [camelCase(k), v ?? undefined]));
  return { ...convert(a.only), ...(a.only.limits && { limits: convert(a.only.limits) }) };
}

async function serve({ id, on, op, args: { within, ...args } }) {
  try {
    const perform = async () => OPERATIONS[op](objects.get(on), args, id, on);
    const result = (await (within ? traces.within(within, perform) : perform())) ?? null;
    write({ id, result: typeof result === "bigint" ? String(result) : result });
  } catch (error) {
    write({ id, error: errorOut(error) });
  }
}

// readline would also split at U+2028.
let begun = "";
for await (const piece of process.stdin.setEncoding("utf8")) {
  const lines = piece.split("\n");
  lines[0] = begun + lines[0];
  begun = lines.pop();
  for (const message of lines.map((line) => JSON.parse(line, bigIn))) {
    if ("answer" in message) answerers.get(message.answer)(message);
    else serve(message);
  }
}
process.exit();
