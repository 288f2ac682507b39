// What only this language has. tests/clients/conformance has what all libraries share.
import { getEventListeners } from "node:events";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";

import { Closed, connect, LeaseLost, OutcomeUnknown, type Job, type Value } from "insi";
import { describe, expect, onTestFinished, test, vi } from "vitest";

import { client, latch, serve } from "./helpers.js";

describe("arguments", () => {
  test.each([
    [{ endpoints: [] }, "INSI_ENDPOINT"],
    [{ endpoints: "localhost:8443" }, "must be a URL"],
    [{ endpoints: "https://ada:secret@localhost" }, "without user"],
    [{ token: "" }, "INSI_API_KEY"],
    [{ token: "a\nsecret" }, "characters"],
    [{ timeout: 30_000 }, "seconds"],
    [{ ca: "/etc/insi/ca.crt" }, "not its name"],
  ])("connect refuses %j", (options, words) => {
    expect(() => connect(options)).toThrow(words);
    expect(() => connect(options)).not.toThrow("secret");
  });

  test("printing a client does not show its token", () => {
    const db = client({ token: "insi_secret" });
    expect(inspect(db, { depth: Infinity, showHidden: true })).not.toContain("insi_secret");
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
  test("a stream without content is a refusal, as old nodes send it to fetch", async () => {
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
});
