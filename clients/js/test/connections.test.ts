// The HTTP stack under Node.js, the bound on connections, pipelines, and slots.
import { getEventListeners } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { setImmediate, setTimeout } from "node:timers/promises";

import { Closed, connect, KeyReused, OutcomeUnknown, PreconditionFailed, Unavailable } from "insi";
import { describe, expect, onTestFinished, test, vi } from "vitest";

import { client, latch, refuse, serve } from "./helpers.js";

const ANSWER = JSON.stringify({ index: 1, fence: 1, ttl: 30, data: "" });
const times = <Result>(length: number, call: (at: number) => Promise<Result>) =>
  Promise.all(Array.from({ length }, (_, at) => call(at)));

describe("connections", () => {
  const lasting = new AbortController();

  test("a burst of calls, locks or uploads needs a bounded number of them", async () => {
    let [underWay, most] = [0, 0];
    const slots = new Set<string | undefined>();
    const db = client({
      timeout: 170,
      async fetch(_, { headers }) {
        most = Math.max(most, ++underWay);
        slots.add(new Headers(headers).get("idempotency-slot")?.split(":")[0]);
        await setImmediate();
        underWay--;
        return new Response(ANSWER);
      },
    });
    await times(50, (at) => db.blobs.put(`k${at}`, "x"));
    expect(most).toBe(32);
    await times(150, (at) => db.set(`k${at}`, "x"));
    slots.delete(undefined); // of a probe
    expect([most, slots.size]).toEqual([100, 32 + 100]);
    await times(250, (at) => db.lock(`k${at}`, { ttl: 600 }));
    expect(most).toBe(200);
  });

  test("clients that are never closed share theirs", async () => {
    const sockets = new Set<Socket>();
    const endpoints = await serve(({ socket }, response) => {
      sockets.add(socket);
      response.end(ANSWER);
    });
    for (let count = 0; count < 20; count++) await connect({ endpoints }).get("k");
    expect(sockets.size).toBeLessThan(10);
  });

  test("calls that hang hold up no renewal, and a call in line has written nothing", async () => {
    const calls: string[] = [];
    const db = client({
      fetch(url, { signal }) {
        calls.push(url.replace(/.*\//, ""));
        if (url.includes("/lock/")) return Promise.resolve(new Response(ANSWER));
        return new Promise((_, reject) => signal?.addEventListener("abort", reject));
      },
    });
    await db.lock("l", { ttl: 3 });
    const stop = new AbortController();
    const writes = times(101, () => db.set("k", "1", stop).catch((error: unknown) => error));
    await vi.waitUntil(() => calls.includes("renew"), 60_000);
    stop.abort("enough");
    expect((await writes).slice(99)).toEqual([expect.any(OutcomeUnknown), "enough"]);
  });

  test.each([
    ["no signal", () => undefined],
    ["one signal", () => lasting.signal],
    ["a signal each", () => new AbortController().signal],
  ])("a burst with %s makes no signal to wait, and leaves no listener", async (_, signalOf) => {
    const results = Array<object>(100).fill({ status: 200, body: { data: "v" } });
    const endpoints = await serve((_, response) => response.end(JSON.stringify({ results })));
    const db = client({ endpoints, token: () => "token" });
    await times(100, () => db.get("k"));
    const signals = Array.from({ length: 1000 }, signalOf);
    const made = vi.spyOn(AbortController.prototype, "signal", "get");
    onTestFinished(() => made.mockRestore());
    await times(1000, (at) => db.get("k", { signal: signals[at] }));
    expect(made.mock.calls.length, "a few for each of 10 requests").toBeLessThan(100);
    expect(signals.flatMap((signal) => (signal ? getEventListeners(signal, "abort") : []))).toEqual(
      [],
    );
  });

  test("close() ends the calls in line, whenever they join it, as not written", async () => {
    const db = client({
      token: () => "token",
      fetch: (_, { signal }) =>
        new Promise((_, reject) => signal?.addEventListener("abort", reject)),
    });
    const write = () => db.set("k", "x".repeat(10_000), lasting).catch((error: unknown) => error);
    const sent = times(100, write);
    await setImmediate();
    void db.close();
    const inLine = [];
    while (inLine.push(write()) < 30) await Promise.resolve();
    expect(await Promise.all(inLine)).toEqual(Array(30).fill(expect.any(Closed)));
    expect(await sent).toEqual(Array(100).fill(expect.any(OutcomeUnknown)));
    expect(getEventListeners(lasting.signal, "abort")).toEqual([]);
  });

  test("the time in line counts for the timeout", async () => {
    const results = Array<object>(100).fill({ status: 200, body: { index: 1 } });
    const fetch = vi.fn(() => Promise.resolve(Response.json({ results })));
    const db = client({ fetch });
    const writes = times(101, () => db.set("k", "1").catch((error: unknown) => error));
    const later = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 31_000);
    onTestFinished(() => later.mockRestore());
    expect((await writes).slice(99)).toEqual([1, expect.any(Unavailable)]);
    expect(fetch).toHaveBeenCalledTimes(1);
  });

  test.each(["silent", "leaderless"])("after a node was %s, a new one is used", async (fault) => {
    let old: Set<Socket> | undefined = undefined;
    const sockets = new Set<Socket>();
    let inVain = 0;
    const endpoints = await serve(({ socket }, response) => {
      sockets.add(socket);
      if (!old?.has(socket)) return response.end(ANSWER);
      inVain++;
      if (fault === "leaderless") refuse(response, 503, "NO_LEADER");
    });
    const db = client({ endpoints });
    await times(8, () => db.call("/get?key=k")); // These are not batched.
    old = new Set(sockets);
    const impatient = client({ endpoints, timeout: 0.5 });
    if (fault === "silent") await impatient.get("k").catch(() => undefined);
    await db.set("k", "1");
    expect(inVain).toBeLessThan(2);
  });

  test("a path gets the escapes of a URL", async () => {
    const endpoints = await serve(({ url }, response) => response.end(JSON.stringify({ url })));
    const db = client({ endpoints });
    expect(await db.call("/get?key=é ü")).toEqual({ url: "/db/api/v1/get?key=%C3%A9%20%C3%BC" });
    expect(await db.call("/a/../get")).toEqual({ url: "/db/api/v1/get" });
  });

  test("a response may take longer than the timeout while its bytes keep coming", async () => {
    async function trickle(response: ServerResponse) {
      for (const byte of Buffer.from('{"data":"€€€€"}')) {
        response.write(Buffer.of(byte));
        await setTimeout(100);
      }
      response.end();
    }
    const endpoints = await serve((_, response) => void trickle(response));
    expect((await client({ endpoints, timeout: 2 }).get("k"))?.text).toBe("€€€€");
  });

  test("a response that stalls in its body times out", async () => {
    const endpoints = await serve((_, response) => response.write("{"));
    await expect(client({ endpoints, timeout: 0.2 }).get("k")).rejects.toThrow("was silent");
  });

  test("a view of bytes returns as a plain array with its own memory", async () => {
    const db = client();
    await db.set("view", Uint8Array.of(1, 255, 254, 2).subarray(1, 3));
    const bytes = (await db.get("view"))?.bytes;
    expect([bytes, bytes?.buffer.byteLength]).toStrictEqual([Uint8Array.of(255, 254), 2]);
  });

  test("a global fetch that the program has replaced gets the requests", async () => {
    const db = client();
    await db.get("k");
    vi.stubGlobal("fetch", () => Promise.resolve(Response.json({ index: -7 })));
    onTestFinished(() => void vi.unstubAllGlobals());
    expect(await db.set("k", "1")).toBe(-7);
  });

  test("so does a global dispatcher, but not the one that Node.js makes", async () => {
    const modes: unknown[] = [];
    const endpoints = await serve(({ headers }, response) => {
      modes.push(headers["sec-fetch-mode"]); // only fetch sends this
      response.end(ANSWER);
    });
    await (await fetch(endpoints)).text();
    const db = client({ endpoints });
    await db.get("k");

    const globals = globalThis as Record<symbol, object | undefined>;
    const slot = [2, 1]
      .map((n) => Symbol.for(`undici.globalDispatcher.${n}`))
      .find((s) => globals[s]);
    const original = globals[slot as symbol] as object;
    onTestFinished(() => void (globals[slot as symbol] = original));
    type Dispatch = (request: object, handler: object) => boolean;
    const Agent = original.constructor as new (options?: object) => {
      compose(interceptor: (next: Dispatch) => Dispatch): object;
    };
    for (const agent of [
      new Agent({ connect: { cert: "" } }),
      new Agent({ localAddress: "127.0.0.1" }),
      new Agent({ factory: () => new Agent() }),
      new Agent().compose((next) => (request, handler) => next(request, handler)),
      new (class Proxy extends Agent {})(),
    ]) {
      globals[slot as symbol] = agent;
      await db.get("k");
    }
    expect(modes).toEqual(["cors", undefined, ...Array<string>(5).fill("cors")]);
  });

  test("the fetch of Next.js is told not to cache, and can stop a prerendering", async () => {
    const bailout = Object.assign(new Error("dynamic"), { digest: "DYNAMIC_SERVER_USAGE" });
    const fetch = vi.fn(() => Promise.reject(bailout));
    await expect(client({ fetch }).get("k")).rejects.toBe(bailout);
    expect(fetch.mock.calls).toMatchObject([[expect.any(String), { cache: "no-store" }]]);
  });

  test("a large upload that is refused early gets its error, and harms no other call", async () => {
    const db = client();
    const large = new Uint8Array(20e6);
    await db.blobs.put("taken", "first");
    for (const source of [large, new Blob([large]), new Blob([large]).stream()]) {
      const put = db.blobs.put("taken", source, { ifAbsent: true });
      await expect(put).rejects.toThrow(PreconditionFailed);
      expect(await db.blobs.stat("taken")).toMatchObject({ size: 5 });
    }
  });
});

describe("pipelines", () => {
  /** A client of the real node, and the paths of its requests. */
  function recorded(before?: (path: string, init: RequestInit) => unknown) {
    const paths: string[] = [];
    const db = client({
      async fetch(url, init) {
        const path = new URL(url).pathname.replace(/.*\//, "");
        paths.push(path);
        await before?.(path, init);
        return fetch(url, init);
      },
    });
    return { db, paths };
  }

  test("calls that begin together share a request, and a wrong one fails alone", async () => {
    const { db, paths } = recorded();
    await times(50, (at) => db.set(`many/${at}`, String(at)));
    const entries = await times(51, (at) => db.get(`many/${at}`));
    expect(entries.slice(49).map((entry) => entry?.value)).toEqual(["49", undefined]);
    expect(paths).toEqual(["pipeline", "pipeline"]);

    const deep: unknown = JSON.parse("[".repeat(40) + "]".repeat(40));
    const calls = [db.set("many/0", "\ud800"), db.publish("t", deep), db.set("many/1", "new")];
    const [surrogate, , sound] = await Promise.allSettled(calls);
    expect([surrogate?.status, sound?.status]).toEqual(["rejected", "fulfilled"]);
  });

  test("a write that is cancelled before it leaves has written nothing", async () => {
    const { db, paths } = recorded();
    const stop = new AbortController();
    const writes = Promise.allSettled([db.set("unsent", "1", stop), db.set("sent", "1")]);
    stop.abort("enough");
    expect(await writes).toMatchObject([{ reason: "enough" }, { status: "fulfilled" }]);
    expect(paths).toEqual(["set"]);
  });

  test("the request ends when all its calls are cancelled", async () => {
    const stop = new AbortController();
    let request: AbortSignal | null | undefined;
    const { db } = recorded((_, { signal }) => {
      request = signal;
      stop.abort();
    });
    const writes = await times(2, () => db.set("k", "1", stop).catch((error: unknown) => error));
    expect(writes).toEqual([expect.any(OutcomeUnknown), expect.any(OutcomeUnknown)]);
    expect(request?.aborted).toBe(true);
  });

  test("requests that hang hold up calls only once", async () => {
    const [mayPass, pass] = latch();
    const { db, paths } = recorded((path) => path === "append" && mayPass);
    const hanging = [];
    for (let count = 0; count < 4; count++) {
      hanging.push(db.append("hanging", "x"));
      await setImmediate();
    }
    await db.set("k", "held up");
    const next = db.delete("k");
    await setImmediate();
    expect(paths.at(-1)).toBe("delete");
    pass();
    await Promise.all([next, ...hanging]);
  });

  test("calls succeed if something on the way breaks every pipeline", async () => {
    const { db } = recorded((path) => path === "pipeline" && Promise.reject(new Error("blocked")));
    const sums = await times(3, () => db.counter("blocked").add(1));
    expect(sums.sort()).toEqual([1n, 2n, 3n]);
  });
});

describe("slots", () => {
  /** A client of a node that gives the next requests to `faults`. */
  async function played(options: Parameters<typeof client>[0] = {}) {
    const node = {
      faults: [] as ((response: ServerResponse, request: IncomingMessage) => void)[],
      slots: [] as (string | undefined)[],
    };
    const endpoints = await serve((request, response) => {
      node.slots.push(request.resume().headers["idempotency-slot"]?.toString());
      const fault = node.faults.shift();
      request.on("end", () => (fault ? fault(response, request) : response.end('{"results":[]}')));
    });
    return { node, db: client({ endpoints, ...options }) };
  }
  const reused = (response: ServerResponse) => refuse(response, 422, "KEY_REUSED");

  test("one that a clone has used is dropped, and a write in doubt is not repeated", async () => {
    const { node, db } = await played();
    await db.set("k", "1");
    node.faults = [reused];
    await db.set("k", "2");
    node.faults = [(_, request) => request.socket.destroy(), reused];
    await expect(db.set("k", "3")).rejects.toThrow(OutcomeUnknown);
    node.faults = [reused, reused];
    await expect(db.set("k", "4")).rejects.toThrow(KeyReused);
    expect(node.slots.slice(1).map((slot) => slot?.slice(-1))).toEqual(Array.from("212211"));
  });

  test("a redirect leaves a write in doubt, although fetch hides its status", async () => {
    const { node, db } = await played({ fetch });
    await db.set("k", "1");
    node.faults = [(response) => response.writeHead(302, { location: "/" }).end(), reused];
    await expect(db.set("k", "2")).rejects.toThrow(OutcomeUnknown);
    expect(new Set(node.slots.slice(1)).size).toBe(1);
  });
});

test("a large request leaves a node that is not ready only once it has stopped flowing", async () => {
  let [time, isFlowing] = [performance.now(), true];
  const seen: string[] = [];
  // The clock follows the upload, so that a busy machine does not look like a stall.
  const clock = vi.spyOn(performance, "now").mockImplementation(() => time);
  onTestFinished(() => clock.mockRestore());
  const slow = await serve((request, response) => {
    if (request.url?.endsWith("/readyz")) refuse(response, 503, "NO_LEADER");
    if (request.method === "GET") return;
    void (async () => {
      let received = 0;
      for await (const piece of request.iterator({ destroyOnReturn: false })) {
        received += (piece as Buffer).length;
        time += (piece as Buffer).length / 20_000;
        if (received > 25e6) break;
      }
      await vi.waitUntil(() => seen.includes("small"), 60_000);
      isFlowing = false;
      time += 2000;
    })();
  });
  const ready = await serve((request, response) => {
    if (!request.url?.endsWith("/readyz"))
      seen.push(request.method === "GET" ? "small" : `large, flowing: ${isFlowing}`);
    request.resume().on("end", () => response.end('{"status":"ok","data":""}'));
  });
  const db = client({ endpoints: [slow, ready] });
  await Promise.all([db.set("k", "x".repeat(40e6)), db.get("k")]);
  expect(seen).toEqual(["small", "large, flowing: false"]);
});

test("raw reads return the same entries as JSON does", async () => {
  const large = "é".repeat(3e5);
  const values = [large, "", "\ufeffé\0", '{"data":"x"}', Uint8Array.of(0xed, 0xa0, 0x80), large];
  const [db, json] = [client(), client({ fetch })];
  for (const value of values) {
    await Promise.all([db.set("raw", value), db.cache.set("raw", value, { ttl: 9000 })]);
    expect(await db.get("raw")).toStrictEqual(await json.get("raw"));
    const entry = await db.cache.get("raw");
    expect([entry?.value, entry?.index]).toStrictEqual([value, undefined]);
    expect(entry?.ttl).toBeCloseTo(9000, -3);
  }
});
