import { setTimeout } from "node:timers/promises";

import {
  AuthenticationFailed,
  BadRequest,
  Forbidden,
  Unavailable,
  type ConnectOptions,
} from "insi";
import { expect, onTestFinished, test, vi } from "vitest";

import { client, latch } from "./helpers.js";

const mint = async (seconds = 600) => (await client().createToken(seconds, { all: true })).token;

test("a token is narrower than its key, and no option is dropped", async () => {
  const backend = client();
  const { token, expiresAt } = await backend.createToken(600, { topics: ["token/a", "token/b*"] });
  expect(expiresAt.getTime()).toBeGreaterThan(Date.now());
  const page = client({ token });
  await expect(page.get("k")).rejects.toThrow(Forbidden);
  const events = await page.subscribe(["token/a", "token/*"]).ready();
  for (const topic of ["token/a", "token/c", "token/bb"]) await backend.publish(topic, 1);
  expect((await events.next()).value).toMatchObject({ topic: "token/a" });
  expect((await events.next()).value).toMatchObject({ topic: "token/bb" });
  await expect(backend.createToken(600, { topic: "a" } as object)).rejects.toThrow(BadRequest);
});

test("a restriction that is missing by mistake signs nothing", async () => {
  const wrong: unknown[] = [undefined, null, Promise.resolve({ prefix: "a" })];
  for (const name of ["topics", "prefix", "subject", "limits"]) {
    wrong.push({ all: true, [name]: undefined }, { all: true, [name]: null });
  }
  for (const options of wrong) {
    await expect(client().createToken(600, options as object)).rejects.toThrow(
      /restrict nothing|a token needs/,
    );
  }
});

test("what a lookup finds in Object.prototype signs nothing", async () => {
  const [db, table] = [client(), {} as Record<string, never>];
  for (const user of ["constructor", "toString", "__proto__"]) {
    await expect(db.createToken(600, table[user] as never)).rejects.toThrow(/a token needs/);
    for (const name of ["prefix", "topics", "subject", "limits"]) {
      const options = { all: true, [name]: table[user] };
      await expect(db.createToken(600, options)).rejects.toThrow();
    }
  }
  const options = { scope: "key_1", prefix: table.constructor as never };
  await expect(db.admin.createKey("k", options)).rejects.toThrow(/restrict nothing/);
});

test("options may be getters", async () => {
  class Grant {
    constructor(readonly rights: ["read"] = ["read"]) {}
    get prefix() {
      return folder;
    }
  }
  let folder: string | undefined = "token/mine/";
  const { token } = await client().createToken(600, new Grant());
  await expect(client({ token }).get("other")).rejects.toThrow(Forbidden);
  folder = undefined;
  await expect(client().createToken(600, new Grant())).rejects.toThrow(/prefix is undefined/);
  const options = Object.assign(new Grant(), { scope: "key_1" });
  await expect(client().admin.createKey("k", options)).rejects.toThrow(/prefix is undefined/);
});

test("a 403 asks for one new token, and the old one outlasts a failure of that", async () => {
  let prefix = "token/a/";
  const token = vi.fn(async () => (await client().createToken(600, { prefix, all: true })).token);
  const db = client({ token });
  await db.get("token/a/1");
  prefix = "token/b/";
  await Promise.all([db.set("token/b/1", "1"), db.get("token/b/2"), db.watch(prefix).ready()]);
  expect(token).toHaveBeenCalledTimes(2);
  await expect(db.get("other")).rejects.toThrow(Forbidden);
  expect(token).toHaveBeenCalledTimes(3);
  token.mockRejectedValue(new Error("the backend is down"));
  await expect(db.get("other")).rejects.toThrow(Forbidden);
  await expect(db.renewToken()).rejects.toThrow(Unavailable);
  await db.blobs.put("token/b/blob", new Blob(["content"]).stream());
});

test("after renewToken, an open stream has the new topics", async () => {
  const [backend, topics] = [client(), ["token/room1"]];
  const db = client({ token: async () => (await backend.createToken(600, { topics })).token });
  const events = await db.subscribe("*").ready();
  await backend.publish("token/room1", 1);
  topics.push("token/room2");
  await db.renewToken();
  await backend.publish("token/room2", 2);
  expect((await events.next()).value).toMatchObject({ data: 1 });
  expect((await events.next()).value).toMatchObject({ data: 2 });
  expect(events.connected).toBe(true);
  await expect(backend.renewToken()).rejects.toThrow(TypeError);
});

test("renewToken does not settle for a token that was asked for earlier", async () => {
  const [isAnswered, answer] = latch();
  const token = vi.fn(() => mint()).mockImplementationOnce(() => isAnswered.then(() => mint()));
  const db = client({ token });
  const renewals = Promise.all([db.renewToken(), db.renewToken(), db.renewToken()]);
  answer();
  await renewals;
  expect(token).toHaveBeenCalledTimes(2);
});

/** An open stream whose token ends in a second. Later ones come from the mock. */
async function expiring(topic: string, later: () => string | Promise<string>) {
  const token = vi.fn(later).mockImplementationOnce(() => mint());
  const db = client({ token, onError: vi.fn() });
  const events = await db.subscribe(topic).ready();
  token.mockImplementationOnce(() => mint(1));
  await db.renewToken();
  return { token, events };
}

test("a stream outlasts a function that returns a proxy's error text", async () => {
  const { token, events } = await expiring("token/deploy", () => "Bad Gateway");
  const next = events.next();
  await vi.waitUntil(() => token.mock.calls.length >= 6, 30_000);
  await client().publish("token/deploy", "meanwhile");
  token.mockImplementation(() => mint());
  expect((await next).value).toMatchObject({ data: "meanwhile" });
}, 60_000);

test("a stream ends when its tokens have been refused for a minute", async () => {
  const [clock, began] = [performance.now.bind(performance), performance.now()];
  let skipped = 0;
  const spy = vi.spyOn(performance, "now").mockImplementation(() => clock() + skipped);
  onTestFinished(() => spy.mockRestore());
  const { events } = await expiring("token/refused", () => ((skipped += 20_000), "wrong"));
  await expect(events.next()).rejects.toThrow(AuthenticationFailed);
  expect(performance.now() - began).toBeGreaterThan(60_000);
}, 60_000);

test("a stream and a call end at once when the visitor has signed out", async () => {
  const signedOut = () => Promise.reject(new AuthenticationFailed("signed out"));
  const { token, events } = await expiring("token/logout", signedOut);
  await expect(events.next()).rejects.toThrow(AuthenticationFailed);
  expect(token).toHaveBeenCalledTimes(3);
  await expect(client({ token }).set("k", "1")).rejects.toThrow(AuthenticationFailed);
  expect(token).toHaveBeenCalledTimes(4);
});

test("concurrent calls share the first token, and the one after a 401", async () => {
  const token = vi.fn(() => mint()).mockResolvedValueOnce("expired");
  const db = client({ token });
  const calls = Array.from({ length: 20 }, () => db.counter("token/shared").add(1));
  expect(new Set(await Promise.all(calls)).size).toBe(20);
  await db.blobs.put("token/blob", "content");
  expect(token).toHaveBeenCalledTimes(2);
});

test("a call ends if the new token is refused, too", async () => {
  const token = vi.fn(() => "wrong");
  const db = client({ token });
  await expect(db.set("k", "1")).rejects.toThrow(AuthenticationFailed);
  expect(token).toHaveBeenCalledTimes(2);
});

test.each([
  ["throws", () => Promise.reject(new Error("signed out")), /signed out/],
  ["returns no string", () => ({ token: "t" }) as unknown as string, /no string/],
  ["hangs", () => new Promise<string>(() => undefined), /in time/],
])("a call fails without a write if the function %s", async (_, token, message) => {
  const failure = client({ token, timeout: 0.2 }).set("k", "1");
  await expect(failure).rejects.toThrow(Unavailable);
  await expect(failure).rejects.toThrow(message);
});

test("a signal and close() end the wait for a token", async () => {
  const db = client({ token: () => new Promise<string>(() => undefined) });
  await expect(db.set("k", "1", { signal: AbortSignal.timeout(1) })).rejects.toThrow(/timeout/);
  const waiting = expect(db.get("k")).rejects.toThrow(/closed/);
  await db.close();
  await waiting;
});

test("a stream misses nothing while its token expires and the function fails", async () => {
  const backend = client();
  const onError = vi.fn();
  let [asked, published] = [0, 0];
  async function token() {
    await backend.publish("token/stream", ++published);
    if (++asked >= 2 && asked <= 4) throw new Error("the backend is down");
    return mint(asked === 1 ? 3 : 600);
  }
  const events = client({ token, onError }).subscribe("token/stream", { after: "0" });
  const seen = [];
  for await (const event of events) {
    if (event.type === "event" && seen.push(event.data) === 5) break;
  }
  expect(seen).toEqual([1, 2, 3, 4, 5]);
  expect(onError).toHaveBeenCalledOnce();
}, 60_000);

test("a waiting pop outlasts its token", async () => {
  const token = vi.fn(() => mint()).mockImplementationOnce(() => mint(2));
  const popped = client({ token }).queue("token/queue").pop({ wait: 50 });
  while (token.mock.calls.length < 2) await setTimeout(20);
  await client().queue("token/queue").push("job");
  expect((await popped)?.text).toBe("job");
}, 60_000);

/** A client whose requests get these statuses first, as far as their URL has this path. */
function refused(path: string, statuses: number[], options: ConnectOptions, delayMs = 0) {
  return client({
    ...options,
    async fetch(url, init) {
      const status = url.includes(path) ? statuses.shift() : undefined;
      if (!status) return fetch(url, init);
      await setTimeout(delayMs);
      const type = status === 401 ? "AUTHENTICATION_FAILED" : "NO_LEADER";
      return Response.json({ error_type: type }, { status });
    },
  });
}

test("a new token that expires during an outage is replaced, too", async () => {
  const token = vi.fn(() => mint());
  await refused("/events/stream", [401, 503, 401], { token }).subscribe("token/outage").ready();
  await refused("/set", [401, 503, 401], { token }).set("token/outage", "1");
  expect(token).toHaveBeenCalledTimes(6);
});

test("a stream does not ask for ever if a distant node refuses each token", async () => {
  const statuses = Array<number>(100).fill(401);
  const db = refused(
    "/events/stream",
    statuses,
    { token: () => "wrong", timeout: 2, onError: vi.fn() },
    600,
  );
  await expect(db.subscribe("token/distant").ready()).rejects.toThrow();
  expect(statuses.length).toBeGreaterThan(90);
});

test("an upload of a stream begins with a token that works", async () => {
  const db = client({ token: vi.fn(() => mint()).mockResolvedValueOnce("expired") });
  await db.blobs.put("token/streamed", new Blob(["content"]).stream());
  expect((await db.blobs.stat("token/streamed"))?.size).toBe(7);
});

test("an upload of a stream begins with a new token", async () => {
  const token = vi.fn(() => mint());
  const db = client({ token });
  await db.get("k");
  await db.blobs.put("token/streamed", new Blob(["content"]).stream());
  expect(token).toHaveBeenCalledTimes(2);
});

test("a worker returns a failed job although the function fails meanwhile", async () => {
  await client().queue("token/worked").push("job");
  const token = vi.fn(() => mint());
  const db = refused("/queue/nack", [401], { token, onError: vi.fn() });
  const stop = new AbortController();
  const handler = vi.fn(() => stop.abort());
  handler.mockImplementationOnce(() => {
    token.mockRejectedValueOnce(new Error("the backend is down"));
    throw new Error("the job fails");
  });
  const options = { signal: stop.signal, retryDelay: () => 0 };
  await db.queue("token/worked", { lease: 600 }).work(handler, options);
  expect(handler).toHaveBeenCalledTimes(2);
}, 30_000);
