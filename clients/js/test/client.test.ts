// What only this language has. tests/clients/conformance has what all libraries share.
import { getEventListeners, once } from "node:events";
import { createReadStream } from "node:fs";
import type { ServerResponse } from "node:http";
import { createRequire } from "node:module";
import { Readable } from "node:stream";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { gzipSync } from "node:zlib";

import { Closed, Conflict, connect, LeaseLost, LockLost, OutcomeUnknown } from "insi";
import type { Change, Client, Handler, Job, Value } from "insi";
import { describe, expect, onTestFinished, test, vi } from "vitest";

import { client, latch, serve } from "./helpers.js";

describe("arguments", () => {
  test.each([
    [{ endpoints: [] }, "INSI_ENDPOINT"],
    [{ endpoints: "localhost:8443" }, "must be a URL"],
    [{ endpoints: "https://ada:secret@localhost" }, "without user"],
    [{ endpoints: "insi://secret@a" }, "has the form"],
    [{ endpoints: "insi://:secret/x@a" }, "has the form"],
    [{ endpoints: "insi://a?token=secret" }, "other than ca"],
    [{ endpoints: "insis://:secret@" }, "has the form"],
    [{ token: "" }, "INSI_API_KEY"],
    [{ token: "a\nsecret" }, "characters"],
    ["http://localhost" as never, "an object of options"],
    [{ timeout: 30_000 }, "seconds"],
    [{ ca: "/etc/insi/ca.crt" }, "not its name"],
  ])("connect refuses %j", (options, words) => {
    expect(() => connect(options)).toThrow(words);
    expect(() => connect(options)).not.toThrow("secret");
  });

  test("printing a client, or anything that it returns, does not show its token", async () => {
    const db = client();
    const queue = db.queue("printed");
    await queue.push("x");
    const parts = [
      queue.pop(),
      db.lock("printed"),
      db.mirror("printed"),
      db.subscribe("t").ready(),
    ];
    const printed = inspect([db, queue, await Promise.all(parts)], {
      depth: null,
      showHidden: true,
    });
    expect(printed).not.toContain(process.env.INSI_API_KEY);
  });

  test("an error does not show the token, even if that of the HTTP stack does", async () => {
    const token = "insi_secret";
    const endpoints = await serve(({ socket, headers }) => socket.end(headers.authorization ?? ""));
    const talkative = (_: string, init: RequestInit) =>
      Promise.reject(Object.assign(new Error(`cannot send ${JSON.stringify(init)}`), { init }));
    for (const stack of [undefined, fetch, talkative]) {
      const db = client({ endpoints, token, fetch: stack });
      const error: unknown = await db.blobs.delete("k").catch((error: unknown) => error);
      expect(error).toBeInstanceOf(OutcomeUnknown);
      expect(inspect(error, { depth: null, showHidden: true })).not.toMatch(/insi_secret|Buffer/);
    }
  });

  test("an error of the HTTP stack without the token is the cause itself", async () => {
    const thrown = Object.assign(new TypeError("no route"), { proxy: { name: "east" } });
    const db = client({ fetch: () => Promise.reject(thrown) });
    const error: unknown = await db.blobs.delete("k").catch((error: unknown) => error);
    expect(((error as Error).cause as Error).cause).toBe(thrown);
  });

  test("the path of a raw call is sent as it is", async () => {
    const db = client();
    await db.set("5% off", "1");
    expect(await db.call("/get?key=5%25%20off")).toMatchObject({ data: "1" });
  });

  test("what JavaScript would convert in silence is refused", async () => {
    const db = client();
    await expect(db.counter("n").add(2 ** 53)).rejects.toThrow(RangeError);
    await expect(db.counter("n").add(0.5)).rejects.toThrow(RangeError);
    await expect(db.counter("n").take(-1)).rejects.toThrow(RangeError);
    for (const value of [7, undefined, {}, new Uint16Array(1)]) {
      await expect(db.set("k", value as Value)).rejects.toThrow("a string or a Uint8Array");
    }
    await expect(db.get("\ud800")).rejects.toThrow(URIError);
    await expect(db.blobs.put("..", "x")).rejects.toThrow(RangeError);
    await expect(db.queue("q").work(vi.fn(), { concurrency: 0 })).rejects.toThrow(RangeError);
    await expect(db.every("e", NaN, vi.fn())).rejects.toThrow(RangeError);
  });

  test("options and arguments are refused if ignoring them could lose data", async () => {
    const fetch = vi.fn();
    const db = client({ fetch });
    const [queue, tx] = [db.queue("q"), db.tx()];
    const call = (target: object, name: string, ...args: unknown[]): unknown =>
      Reflect.apply(Reflect.get(target, name) as () => unknown, target, args);
    for (const rejected of [
      () => call(db, "set", "k", "1", { ifAbsent: true }),
      () => call(db, "set", "k", "1", { index: null }),
      () => call(db, "set", "k", "1", { lock: Promise.resolve() }),
      () => call(db, "delete", "a", "b"),
      () => call(db, "deletePrefix", "a", { end: "b" }),
      ...["old_value", "oldVaule", "exist", "exsits", "indx", "NX", "if_match", "dryRun"].map(
        (name) => () => call(db, "set", "k", "1", { signal: undefined, [name]: 1 }),
      ),
      () => call(db, "set", "k", "1", { oldValue: null }),
      () => call(db, "set", "k", "1", { index: NaN }),
      () => call(db, "append", "k", "1", { index: 7 }),
      () => call(db.blobs, "put", "k", "1", { index: 7 }),
      () => call(db.blobs, "delete", "k", { ifIndex: null }),
      () => call(queue, "push", "x", { lock: "l" }),
      () => call(queue, "purge", { state: "delayed" }),
      () => call(db, "get", ["a", "b"]),
      () => call(db.cache, "set", "k", "1", 30),
      () => call(queue, "delete", "an id"),
      () => call(queue, "purge", new Set(["an id"])),
      () => call(queue, "push", "x", {}, { priority: 1 }),
      () => call(queue, "push", "x", { order_key: "7" }),
      () => call(queue, "push", "x", { delay: NaN }),
      () => call(queue, "length", "SIGTERM"),
      () => call(queue, "move", "other", undefined),
      () => call(queue, "move", "other", {}),
      () => call(queue, "retry", null, { signal: undefined }),
      () => call(db.cache, "get", "k", { ttl: 60 }),
      () => call(db.cache, "set", "k", "1", { ttl: Infinity }),
      () => call(db.cache, "touch", "k"),
      () => call(db.cache, "touch", "k", NaN),
      () => call(db, "lock", "k", { limit: Infinity }),
      () => call(db, "publish", "t", { prices: new Map() }),
      () => call(db, "call", "/cache/set", { key: "k", value: "1", ttl: NaN }),
      () => call(db.blobs, "put", undefined, "1"),
      () => call(db.blobs, "put", "k", "1", { ifAbsent: null }),
      () => call(db.admin, "createKey", "guest", { expiresIn: "1h" }),
      () => call(db.admin, "createKey", "guest", { expiresIn: Infinity }),
      ...["exists", "oldValue", "index", "lock", "fence"].map(
        (name) => () => call(db, "delete", "k", { [name]: undefined }),
      ),
    ]) {
      const refusal = /takes|needs|no option|cannot|must/;
      await expect(rejected(), String(rejected)).rejects.toThrow(refusal);
    }
    expect(() => call(tx, "purge", queue, ["an id"])).toThrow("no further argument");
    expect(() => call(db, "list", undefined)).toThrow("needs prefix");
    expect(() => call(db.blobs, "list", null)).toThrow("needs prefix");
    expect(() => call(db, "watch", "k", vi.fn())).toThrow("an object of options");
    expect(fetch).not.toHaveBeenCalled();
  });

  test("a call can be the callback of map or forEach", async () => {
    const db = client();
    const tx = db.tx();
    ["m1", "m2"].forEach(tx.get.bind(tx));
    new Set(["m3"]).forEach(tx.get.bind(tx));
    ["x", "y"].forEach(tx.append.bind(tx, "m1"));
    await tx.commit();
    expect(["a", "b"].map(db.counter.bind(db))[1]?.key).toBe("b");
    const entries = await Promise.all(["m1"].map(db.get.bind(db) as (key: string) => unknown));
    expect(entries).toMatchObject([{ value: "xy" }]);
    const queue = db.queue("q");
    const [deleting] = ["an id"].map(queue.delete.bind(queue) as () => unknown);
    await expect(deleting).rejects.toThrow("an object of options");
  });

  test("a controller or a request passes for its signal", async () => {
    const [queue, stop] = [client().queue("signals"), new AbortController()];
    const incoming = Object.assign(Object.create({ signal: stop.signal }) as object, {
      url: "/",
      headers: { cookie: "secret" },
    });
    for (const options of [incoming, new Request("http://127.0.0.1/", incoming)]) {
      await queue.push("v", options);
      expect((await queue.pop({ wait: Infinity }))?.headers).toEqual({});
    }
    expect(await queue.retry(stop)).toBe(0);
    stop.abort();
    for (const options of [stop, incoming]) {
      await expect(queue.length(options)).rejects.toThrow("aborted");
    }
    await expect(queue.move("other", stop)).rejects.toThrow("aborted");
  });

  test("a handler with a further parameter gets a warning", async () => {
    const warn = vi.spyOn(console, "warn").mockReturnValue();
    onTestFinished(() => warn.mockRestore());
    const [queue, stop] = [client().queue("harmless"), new AbortController()];
    await queue.push("x");
    await queue.work((_, reason?: string) => stop.abort(reason), stop);
    expect(warn.mock.calls.join()).toContain("more parameters");
  });

  test("null is an absent option", async () => {
    const none = null as never;
    const db = client({ timeout: none, ca: none });
    await db.set("a/null", "1", none);
    const list = db.list("a/null", { start: none, end: none, limit: none, reverse: none });
    expect((await list.next()).value?.key).toBe("a/null");
    expect((await db.list("", none).next()).done).toBe(false);
    await db.blobs.put("nulls", "x", { cacheControl: none, sha256: none });
    const blob = await db.blobs.get("nulls", { offset: none, length: none });
    expect(await new Response(blob?.body).text()).toBe("x");
    expect(blob?.cacheControl).not.toBe("null");
    await expect(db.deletePrefix(none)).rejects.toThrow("prefix");
  });

  test("every public method with arguments has a signature", () => {
    const db = client();
    const unguarded = new Set<string>();
    const objects = [db, db.cache, db.counters, db.blobs, db.admin, db.counter("n"), db.tx()];
    for (const object of [...objects, db.queue("q"), db.batch("b")]) {
      for (
        let at = object as object;
        (at = Object.getPrototypeOf(at) as object) !== Object.prototype;
      ) {
        for (const name of Object.getOwnPropertyNames(at)) {
          const method: unknown = Reflect.get(object, name);
          if (typeof method === "function" && method.name === name) unguarded.add(name);
        }
      }
    }
    const internal = ["adopt", "changesQueue", "include", "prepare", "record", "seal", "send"];
    const ofAcks = ["ackAttempt", "keepOnlyAck", "pushesTo"];
    expect(unguarded).toEqual(new Set(["close", "workOnce", ...ofAcks, ...internal]));
  });

  test("set and delete happen only if their conditions hold", async () => {
    const db = client();
    const index = await db.set("if", "a", { exists: false });
    const lock = await db.lock("if");
    await expect(db.set("if", "b", { exists: false })).rejects.toThrow(Conflict);
    await expect(db.delete("if", { index: index + 1 })).rejects.toThrow(Conflict);
    await expect(db.tx().delete("if", { oldValue: "b" }).commit()).rejects.toThrow(Conflict);
    await expect(db.cache.set("if", "b", { exists: true })).rejects.toThrow(Conflict);
    await db.set("if", new Uint8Array([255]), { oldValue: "a", index, lock });
    await lock.release();
    await expect(db.delete("if", { lock: "if", fence: lock.fence })).rejects.toThrow(LockLost);
    await db.delete("if", { oldValue: new Uint8Array([255]) });
    expect(await db.get("if")).toBeUndefined();
  });

  test("bytes may be a part of a buffer, or of another realm", async () => {
    const db = client();
    const foreign = runInNewContext("new Uint8Array([255, 1])") as Uint8Array;
    for (const bytes of [Buffer.from([0, 255, 1, 0]).subarray(1, 3), foreign]) {
      await db.set("bytes", bytes);
      const entry = await db.get("bytes");
      expect(entry?.bytes).toEqual(new Uint8Array([255, 1]));
      expect(() => entry?.text).toThrow("not UTF-8");
    }
  });
});

test("the errors of another copy of the library are instances of this one's classes", async () => {
  const copy = createRequire(import.meta.url)("insi") as typeof import("insi");
  const error = await copy
    .connect()
    .counter("copy")
    .take(1)
    .catch((error: unknown) => error);
  class Own extends Conflict {}
  expect(copy.Conflict).not.toBe(Conflict);
  expect([Conflict, Closed, Own].map((Class) => error instanceof Class)).toEqual([
    true,
    false,
    false,
  ]);
  expect([Own, copy.InsiError].map((Class) => new Own("") instanceof Class)).toEqual([true, true]);
});

describe("signals", () => {
  test("a cancelled call gives the reason, unless it may have written", async () => {
    let stop = new AbortController();
    const db = client({ endpoints: await serve(() => stop.abort("enough")) });
    await expect(db.get("k", stop)).rejects.toBe("enough");
    await expect(db.set("k", "1", stop)).rejects.toBe("enough");
    stop = new AbortController();
    await expect(db.lock("l", stop)).rejects.toBe("enough");
    stop = new AbortController();
    const error: unknown = await db.set("k", "1", stop).catch((error: unknown) => error);
    expect(error).toBeInstanceOf(OutcomeUnknown);
    expect(error).toHaveProperty("cause", "enough");
  });

  test("calls share one listener of a signal, and remove it", async () => {
    const db = client();
    const { signal } = new AbortController();
    const calls = Array.from({ length: 20 }, () => db.get("k", { signal }));
    await Promise.resolve(); // They leave in a microtask.
    expect(getEventListeners(signal, "abort")).toHaveLength(1);
    await Promise.all(calls);

    await db.blobs.put("b", "x", { signal });
    await new Response((await db.blobs.get("b", { signal }))?.body).text();
    await (await db.blobs.get("b", { signal }))?.body.cancel();
    await db.blobs.get("missing", { signal });
    await (await db.lock("l", { signal })).release();
    await db.queue("empty").pop({ signal });
    await (await db.mirror("none/", { signal })).close();
    expect(getEventListeners(signal, "abort")).toHaveLength(0);
  });

  test("a stream ends without an error, also while it waits", async () => {
    const db = client();
    const stop = new AbortController();
    const open = (signal?: AbortSignal) => db.subscribe("quiet", { signal }).ready();
    const [aborted, returned, closed] = await Promise.all([open(stop.signal), open(), open()]);
    const ends = [aborted, returned, closed].map((stream) => stream.next());
    stop.abort();
    expect((await ends[0])?.done).toBe(true);
    await returned.return();
    expect((await ends[1])?.done).toBe(true);
    await db.close();
    expect((await ends[2])?.done).toBe(true);
    await expect(db.get("k")).rejects.toThrow(Closed);
  });

  test("a lock knows of its loss at once after the event loop was blocked", async () => {
    const lock = await client().lock("blocked", { ttl: 60 });
    expect(lock.lost.aborted).toBe(false);
    const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 60_000);
    const { aborted } = lock.lost;
    clock.mockRestore();
    expect(aborted).toBe(true);
  });
});

test("a lock or a job that is granted after a cancellation is given back", async () => {
  let stop = new AbortController();
  const db = client({
    async fetch(url, init) {
      const response = await fetch(url, init);
      if (/acquire|pop/.test(url)) stop.abort("enough");
      return response;
    },
  });
  await db.queue("crossed", { lease: 600 }).push("x");
  await expect(db.lock("crossed", { ttl: 600, signal: stop.signal })).rejects.toBe("enough");
  stop = new AbortController();
  await expect(db.queue("crossed").pop(stop)).rejects.toBe("enough");
  const other = client();
  await other.lock("crossed", { wait: 60 });
  expect((await other.queue("crossed").pop({ wait: 60 }))?.attempt).toBe(1);
});

describe("a lock whose grant took long", () => {
  /** The calls of a lock of 60 s that is granted after this time, while no renewal is answered. */
  async function callsAfter(seconds: number): Promise<string[]> {
    const calls: string[] = [];
    const clock = performance.now.bind(performance);
    const db = client({
      timeout: 0.01,
      fetch(url) {
        if (calls.push(url.replace(/.*\//, "")) === 1) {
          const late = vi
            .spyOn(performance, "now")
            .mockImplementation(() => clock() + seconds * 1e3);
          onTestFinished(() => late.mockRestore());
        }
        if (url.endsWith("/renew")) return Promise.reject(new Error("cut off"));
        return Promise.resolve(Response.json({ fence: 1, ttl: 60 }));
      },
    });
    expect((await db.lock("l", { ttl: 60 })).lost.aborted).toBe(false);
    return calls;
  }

  test("is held at once if enough time is left", async () => {
    expect(await callsAfter(25)).toEqual(["acquire", "renew"]);
  });

  test("is otherwise acquired again if it cannot be renewed", async () => {
    expect(await callsAfter(55)).toEqual(["acquire", "renew", "acquire"]);
  });
});

describe("streams", () => {
  test("a stream without content is a refusal", async () => {
    const refusing = await serve((_, response) => {
      response.setHeader("content-type", "text/event-stream").end("retry: 5000\n\n");
    });
    await expect(client({ endpoints: refusing, timeout: 0.5 }).mirror("")).rejects.toThrow();
    const db = client({ endpoints: [refusing, process.env.INSI_ENDPOINT ?? ""] });
    const events = await db.subscribe("t").ready();
    await db.publish("t", 1);
    expect((await events.next()).value).toMatchObject({ data: 1 });
  });

  test("the signal of a mirror cancels only its loading", async () => {
    const db = client();
    const stop = new AbortController();
    const [changed, onChange] = latch();
    const mirror = await db.mirror("outlives/", { signal: stop.signal, onChange });
    const loading = db.mirror("outlives/", stop);
    stop.abort("enough");
    await expect(loading).rejects.toBe("enough");
    await expect(db.mirror("outlives/", stop)).rejects.toBe("enough");
    expect(mirror.size).toBe(0);
    await db.set("outlives/k", "1");
    await changed;
  });

  test("a mirror is a map that announces changes, and throws once it is closed", async () => {
    const db = client();
    const [changed, onChange] = latch();
    const mirror = await db.mirror("big/", { of: "counters", onChange });
    await db.counter("big/n").add(2n ** 60n + 1n);
    await changed;
    expect(new Map(mirror)).toEqual(new Map([["big/n", String(2n ** 60n + 1n)]]));
    await mirror[Symbol.asyncDispose]();
    expect(() => mirror.size).toThrow(Closed);
  });

  test("a mirror reports only what differs, and shows whether it is connected", async () => {
    const frame = (reset: boolean, ...changes: object[]) =>
      `id: 1\ndata: ${JSON.stringify({ reset, index: 1, changes })}\n\n`;
    const [text, bytes] = [
      { key: "a", value: "1" },
      { key: "b", value: "/w==", encoding: "base64" },
    ];
    const streams: ServerResponse[] = [];
    const endpoints = await serve((_, response) => {
      response.setHeader("content-type", "text/event-stream");
      if (streams.push(response) === 1)
        response.write(frame(true, text, bytes, { ...text, key: "c" }));
    });
    const seen: Change[][] = [];
    const mirror = await client({ endpoints }).mirror("", {
      onChange: (_, news) => seen.push(news),
    });
    expect(mirror.connected).toBe(true);
    streams[0]?.end(frame(false, text, bytes) + frame(false, { key: "c", evicted: true }));
    await vi.waitUntil(() => streams.length > 1, 60_000);
    expect([mirror.connected, mirror.size]).toEqual([false, 2]);
    streams.at(-1)?.write(frame(true, bytes));
    await vi.waitUntil(() => mirror.connected, 60_000);
    expect(seen).toEqual([[{ key: "c", evicted: true }], [{ key: "a", evicted: false }]]);
  });
});

describe("workers", () => {
  test("a job's effect happens once, whoever commits it", async () => {
    const db = client();
    const queue = db.queue("commits");
    const stop = new AbortController();
    const onError = vi.fn();
    for (const value of ["commit", "ack", "return"]) await queue.push(value);
    let last: Job | undefined;
    const handler = async (job: Job) => {
      job.tx.add("effects", 1);
      if (job.value === "commit") await job.tx.commit();
      if (job.value === "ack") await job.ack();
      if (job.value === "return") stop.abort();
      last = job;
    };
    await queue.work(handler, { signal: stop.signal, onError });
    expect(await db.counter("effects").get()).toBe(3n);
    expect(onError).not.toHaveBeenCalled();
    expect(() => last?.tx.set("too", "late")).toThrow("is over");
  });

  test("a handler that would return before its work is done gets no job", async () => {
    const withCallback = (_: Job, done: () => void) => done();
    function* generator() {
      yield;
    }
    for (const handler of [withCallback, generator, undefined]) {
      await expect(
        client()
          .queue("forms")
          .work(handler as Handler),
      ).rejects.toThrow("async");
    }
  });

  test.each([
    [
      "a generator",
      function* () {
        yield;
      },
      /generator/,
    ],
    ["promises", () => [Promise.reject(new Error("late"))], /^Error: late\n/],
    [
      "a stack",
      function sendMail() {
        throw new Error("refused");
      },
      /^Error: refused\n +at sendMail/,
    ],
  ])(
    "a job that fails with %s keeps the cause, and the log names it",
    async (name, fail, cause) => {
      const [stop, onError] = [new AbortController(), vi.fn()];
      const queue = client({ onError }).queue(name);
      const id = await queue.push("x");
      await queue.work(() => (stop.abort(), fail()), stop);
      expect((await queue.item(id))?.error).toMatch(cause);
      expect(onError).toHaveBeenCalledWith(
        expect.any(Error),
        `queue '${name}', job ${id}, attempt 1`,
      );
    },
  );

  test("a handler that has lost its job to its own worker does not run again", async () => {
    let pops = 0;
    const db = client({
      onError: vi.fn(),
      async fetch(url, init) {
        const response = await fetch(url, init);
        const body = await response.text();
        if (url.endsWith("/queue/pop") && response.ok) pops++;
        return new Response(body, response);
      },
    });
    const queue = db.queue("own", { lease: 600 });
    const stop = new AbortController();
    const id = await queue.push("x");
    let runs = 0;
    const handler = async (job: Job) => {
      runs++;
      job.tx.add("own", 1);
      await db.call("/queue/extend", { key: "own", id: job._attempt.id, lease: 0.001 });
      await vi.waitUntil(() => pops > 1, 60_000);
    };
    const working = queue.work(handler, { concurrency: 2, signal: stop.signal });
    await vi.waitUntil(async () => !(await queue.item(id)), 60_000);
    stop.abort();
    await working;
    expect([runs, await db.counter("own").get()]).toEqual([1, 1n]);
  });

  test.each<[string, (job: Job, db: Client) => Promise<unknown>]>([
    ["extend", (job) => job.extend(600)],
    ["ack", (job) => job.ack()],
    ["job.tx", (job) => job.tx.commit()],
    ["tx.ack", (job, db) => db.tx().ack(job).commit()],
  ])("a handler that gives up after LeaseLost from %s runs again", async (name, call) => {
    const db = client({ onError: vi.fn() });
    const queue = db.queue(name, { lease: 600 });
    const stop = new AbortController();
    const id = await queue.push("x");
    const seen: unknown[] = [];
    const handler = async (job: Job) => {
      if (job.attempt > 1) return seen.push("worked");
      await db.call("/queue/extend", { key: name, id: job._attempt.id, lease: 0.001 });
      await vi.waitUntil(async () => (await queue.item(id))?.attempts === 2, 60_000);
      return call(job, db).catch((error: unknown) => seen.push(error));
    };
    const working = queue.work(handler, { concurrency: 2, signal: stop.signal });
    await vi.waitUntil(async () => !(await queue.item(id)), 60_000);
    stop.abort();
    await working;
    expect(seen).toEqual([expect.any(LeaseLost), "worked"]);
  });

  test("a job whose transaction has the lost ack of another one fails as usual", async () => {
    const [db, stop] = [client({ onError: vi.fn() }), new AbortController()];
    const queue = db.queue("pair", { lease: 600 });
    await queue.push("other");
    const id = await queue.push("own");
    const other = (await queue.pop()) as Job;
    await queue.remove([other.id]);
    await queue.work((job) => (stop.abort(), job.tx.ack(other)), stop);
    expect((await queue.item(id))?.error).toMatch(/^LeaseLost/);
  });

  test("a consumer notices a new lease of its queue", async () => {
    const db = client();
    const queue = db.queue("relaxed");
    await db.queue("relaxed", { lease: 100 }).push("a");
    await (await queue.pop())?.ack();
    const id = await db.queue("relaxed", { lease: 900 }).push("b");
    const clock = performance.now.bind(performance);
    const later = vi.spyOn(performance, "now").mockImplementation(() => clock() + 10_000);
    onTestFinished(() => later.mockRestore());
    await queue.pop();
    expect((await queue.item(id))?.due).toBeGreaterThan(100);
  });

  test("extensions of a lease reach the cluster one after the other", async () => {
    const steps: string[] = [];
    const db = client({
      async fetch(url, init) {
        if (!url.endsWith("/queue/extend")) return fetch(url, init);
        steps.push("sent");
        return fetch(url, init).finally(() => steps.push("answered"));
      },
    });
    await db.queue("extended").push("x");
    const job = await db.queue("extended").pop();
    await Promise.all([job?.extend(30), job?.extend(600)]);
    expect(steps).toEqual(["sent", "answered", "sent", "answered"]);
  });

  test("a renewal that falls due during extend does not undo it", async () => {
    let extensions = 0;
    const db = client({
      async fetch(url, init) {
        if (url.endsWith("/queue/extend") && ++extensions === 1)
          await new Promise((end) => setTimeout(end, 1200));
        return fetch(url, init);
      },
    });
    const queue = db.queue("renewed late", { lease: 3 });
    await queue.push("x");
    const job = await queue.pop();
    const extended = job?.extend(600);
    job?._attempt.lease.watch({ renew: true });
    await extended;
    await job?._attempt.lease.endRenewals();
    expect((await queue.item(job?.id ?? ""))?.due).toBeGreaterThan(500);
  });

  test("a burst of calls holds up neither extend nor the renewals behind it", async () => {
    const [isReleased, release] = latch();
    const db = client({
      async fetch(url, init) {
        if (/\/(get|pipeline)\b/.test(url)) await isReleased;
        return fetch(url, init);
      },
    });
    await db.queue("busy").push("x");
    const job = await db.queue("busy").pop();
    if (!job) throw new Error("the queue is empty");
    const burst = Array.from({ length: 101 }, () => db.get("k"));
    try {
      await job.extend(600, { signal: AbortSignal.timeout(20_000) });
    } finally {
      release();
      await Promise.allSettled(burst);
    }
    expect((await db.queue("busy").item(job.id))?.due).toBeGreaterThan(500);
  });

  test("an extend for each item is sent once, although commits are in flight", async () => {
    let extensions = 0;
    const db = client({
      fetch(url, init) {
        if (url.endsWith("/queue/extend")) extensions++;
        return fetch(url, init);
      },
    });
    const queue = db.queue("extended often");
    await queue.push("x");
    const job = await queue.pop();
    if (!job) throw new Error("the queue is empty");
    let time = performance.now();
    const clock = vi.spyOn(performance, "now").mockImplementation(() => time);
    try {
      await job.extend(60);
      time += 100;
      await Promise.all([db.tx().holds(job).commit(), job.extend(60)]);
    } finally {
      clock.mockRestore();
    }
    expect(extensions).toBe(2);
  });

  test("the calls of a job that was returned never happen", async () => {
    const db = client();
    await db.queue("returned").push("x");
    const job = await db.queue("returned").pop();
    job?.tx.set("returned", "1");
    await job?.nack();
    await expect(job?.ack()).rejects.toThrow(LeaseLost);
    expect(await db.get("returned")).toBeUndefined();
  });

  test("jobs that arrive while a worker stops return without an attempt", async () => {
    const stop = new AbortController();
    const db = client({
      async fetch(url, init) {
        const response = await fetch(url, init);
        if (url.endsWith("/queue/pop")) stop.abort();
        return response;
      },
    });
    const handler = vi.fn();
    await db.queue("late").push("x");
    await db.queue("late").work(handler, stop);
    expect(handler).not.toHaveBeenCalled();
    expect((await db.queue("late").pop())?.attempt).toBe(1);
  });
});

test.each([
  [472, "/running"],
  [474, ""],
])("a schedule whose name has %i bytes holds a lock that fits", async (bytes, suffix) => {
  const [db, name, stop] = [client(), "é".repeat(bytes / 2), new AbortController()];
  const held: string[] = [];
  const task = async () => {
    stop.abort();
    for await (const { key } of db.locks(name)) held.push(key);
  };
  await db.every(name, 3600, task, stop);
  expect(held).toEqual([name + suffix]);
});

test("only a listener that has heard the loss of a lock spares its release the error", async () => {
  const db = client();
  async function take(ttl: number) {
    const lock = await db.lock("heard", { ttl });
    await db.call("/lock/release", { key: lock.key, fence: lock.fence });
    return lock;
  }
  const heard = await take(3);
  await once(heard.lost, "abort");
  await heard.release();

  const early = await take(300); // Only the release finds the loss.
  early.lost.addEventListener("abort", () => undefined);
  await expect(early[Symbol.asyncDispose]()).rejects.toThrow(LockLost);

  const left = await take(3);
  await db.get("k", { signal: left.lost });
  const request = new Request(await serve((_, response) => response.end()), { signal: left.lost });
  await (await fetch(request)).text();
  await once(AbortSignal.any([left.lost]), "abort"); // This adds no listener.
  await expect(left.release()).rejects.toThrow(LockLost);
  expect(request.signal.aborted).toBe(true);
});

describe("blobs", () => {
  test("any source can be uploaded", async () => {
    const db = client();
    const blob = new Blob(["é"], { type: "text/plain" });
    for (const source of ["é", Buffer.from("é"), blob.stream(), blob]) {
      const index = await db.blobs.put("source", source);
      const download = await db.blobs.get("source");
      expect(download).toMatchObject({ size: 2, index });
      expect(await new Response(download?.body).text()).toBe("é");
    }
    expect((await db.blobs.stat("source"))?.contentType).toBe("text/plain");
  });

  test("the error of a source is that of the upload, which stores nothing", async () => {
    const db = client();
    const error = new Error("the disk is on fire");
    const source = new ReadableStream<Uint8Array>({
      start: (controller) => controller.enqueue(new Uint8Array(10)),
      pull: (controller) => controller.error(error),
    });
    await expect(db.blobs.put("broken", source)).rejects.toBe(error);
    expect(await db.blobs.stat("broken")).toBeUndefined();
  });

  const textOf = async (db: ReturnType<typeof client>, key: string) =>
    new Response((await db.blobs.get(key))?.body).text();
  const letters = () => Readable.from(["a", "b", "c"].map((letter) => Buffer.from(letter)));

  test("bytes and chunks are copied at once", async () => {
    const [db, buffer] = [client(), Buffer.from("a")];
    const upload = db.blobs.put("copied", buffer);
    buffer.fill("b");
    await upload;
    expect(await textOf(db, "copied")).toBe("a");
    async function* chunks() {
      for (const letter of "abc") yield await Promise.resolve(buffer.fill(letter));
    }
    await db.blobs.put("copied", chunks());
    expect(await textOf(db, "copied")).toBe("abc");
  });

  test("the listeners of a Node.js stream get what the upload gets", async () => {
    const [db, stream, seen] = [client(), letters(), [] as Buffer[]];
    stream.on("data", (chunk: Buffer) => seen.push(chunk));
    await db.blobs.put("shared", stream);
    expect([await textOf(db, "shared"), seen.join("")]).toEqual(["abc", "abc"]);
  });

  test("a stream that has lost bytes to another reader is refused", async () => {
    const db = client();
    const [flowed, shared, web] = [letters(), letters(), new Blob(["abc"]).stream()];
    await once(flowed.resume(), "end");
    await web.pipeTo(new WritableStream());
    const uploads = [flowed, shared, web].map((stream) => db.blobs.put("robbed", stream));
    shared.on("readable", () => void shared.read());
    await Promise.all(uploads.map((upload) => expect(upload).rejects.toThrow("has read")));
    expect(await db.blobs.stat("robbed")).toBeUndefined();
  });

  test("the early error of a Node.js stream is that of the upload", async () => {
    const upload = client().blobs.put("missing", createReadStream("/no/such/file"));
    await expect(upload).rejects.toMatchObject({ code: "ENOENT" });
  });

  test("a download without a length must have the size of the blob", async () => {
    const endpoints = await serve(({ url = "" }, response) => {
      const listed = JSON.stringify({ data: [{ key: "b", bytes: 6, index: 7 }] });
      response.writeHead(200, { etag: '"7"' }).end(url.includes("prefix=") ? listed : "abc");
    });
    await expect(textOf(client({ endpoints }), "b")).rejects.toThrow("has cut");
  });

  test("a download that breaks off resumes in the same version", async () => {
    const endpoints = await serve(({ headers, socket }, response) => {
      if (headers.range === "bytes=3-" && headers["if-match"] === '"7"') {
        response.writeHead(206).end("def");
      } else {
        response.writeHead(200, { etag: '"7"', "content-length": 6 }).write("abc");
        void received.then(() => socket.destroy());
      }
    });
    const [received, onReceived] = latch();
    let text = "";
    for await (const piece of (await client({ endpoints }).blobs.get("b"))?.body ?? []) {
      text += Buffer.from(piece).toString();
      onReceived();
    }
    expect(text).toBe("abcdef");
  });

  test("with fetch, a compressed download has the right size and content, or fails", async () => {
    const packed = gzipSync("abcdef");
    const endpoints = await serve(({ url = "", headers }, response) => {
      const head = { etag: 'W/"7"', "content-encoding": /unknown/.exec(url)?.[0] ?? "gzip" };
      if (url.includes("prefix=")) {
        const key = /prefix=(\w+)/.exec(url)?.[1];
        response.end(JSON.stringify({ data: [{ key, bytes: 6, index: key === "old" ? 8 : 7 }] }));
      } else if (headers.range === "bytes=3-") {
        expect(headers["if-match"]).toBe('"7"');
        response.writeHead(206, head).end(gzipSync("def"));
      } else if (headers.range) {
        const range = { "content-range": `bytes 0-11/${packed.length}` };
        response.writeHead(206, { ...head, ...range }).end(packed.subarray(0, 12));
      } else if (url.endsWith("cut")) {
        response.writeHead(200, head).write(gzipSync("abc"));
        void received.then(() => response.destroy());
      } else {
        response.writeHead(200, { ...head, "content-length": packed.length }).end(packed);
      }
    });
    const [received, onReceived] = latch();
    const { blobs } = client({ endpoints, fetch });
    async function read(key: string, length?: number) {
      const blob = await blobs.get(key, { length });
      let text = "";
      for await (const piece of blob?.body ?? []) {
        text += Buffer.from(piece).toString();
        onReceived();
      }
      return [blob?.size, text];
    }
    expect(await read("cut")).toEqual([6, "abcdef"]);
    expect(await read("whole")).toEqual([6, "abcdef"]);
    await expect(read("old")).rejects.toThrow("hidden the size");
    await expect(read("unknown")).rejects.toThrow("compressed");
    await expect(read("part", 12)).rejects.toThrow("compressed");
  });
});
