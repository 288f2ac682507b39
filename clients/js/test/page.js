// What tests/clients/test_js.py does in a page, whose origin is not that of the node.
import { connect } from "../dist/index.js";

const nameOf = (failing) => failing.then(String, (error) => error.name);

export async function tour({ endpoints, token }) {
  const seen = {};
  const retryAfters = [];
  let pingInterval;
  const db = connect({
    endpoints,
    token,
    async fetch(url, init) {
      const response = await fetch(url, init);
      pingInterval ??= response.headers.get("ping-interval");
      if (response.status === 429) retryAfters.push(response.headers.get("retry-after"));
      return response;
    },
  });

  await db.set("bytes", new Uint8Array([255, 0]));
  seen.bytes = [...(await db.get("bytes")).bytes];
  seen.missing = (await db.get("missing")) ?? null;
  seen.refusal = await nameOf(db.create("bytes", "again"));
  seen.counter = String(await db.counter("n").add(2n ** 60n + 1n));

  const events = await db.subscribe("t").ready();
  await db.publish("t", "é\u2028");
  seen.event = (await events.next()).value.data;
  seen.pingInterval = pingInterval;
  seen.mirror = [...(await db.mirror("byt")).keys()];

  const lock = await db.lock("l");
  await db.tx().holds(lock).push("jobs", "9").commit();
  const stop = new AbortController();
  await db.queue("jobs").work((job) => stop.abort(job.tx.set("done", job.value)), stop);
  seen.job = (await db.get("done")).value;

  const file = new Blob(["hello"], { type: "text/plain" });
  const sha256 = await crypto.subtle.digest("SHA-256", await file.arrayBuffer());
  const stored = { contentDisposition: "inline", cacheControl: "no-cache" };
  const index = await db.blobs.put("a/../b", file, { ifAbsent: true, sha256, ...stored });
  const blob = await db.blobs.get("a/../b", { offset: 1 });
  const text = await new Response(blob.body).text();
  seen.blob = [blob.size, blob.contentType, blob.index === index, text];
  seen.stored = [blob.contentDisposition, blob.cacheControl];
  await db.blobs.delete("a/../b", { ifIndex: index });

  // The test limits the rate of the cache.
  while (retryAfters.length === 0) await db.cache.get("k");
  seen.retryAfter = retryAfters[0];

  await db.close();
  seen.stranger = await nameOf(connect({ endpoints, token: "insi_unknown" }).get("k"));
  return seen;
}

/** Writes, reads and lists several keys with the browser's own fetch. */
export async function shop(options) {
  const [db, seen] = [connect(options), []];
  for (const [value, key] of ["a", "b", "c", "a", "b", "c"].entries()) {
    await db.set(key, String(value));
    seen.push((await db.get(key)).text, (await db.list(key).next()).value.text);
  }
  return seen.join("");
}

export async function compressed(options) {
  const { blobs } = connect(options);
  await blobs.put("compressed", "hello");
  const blob = await blobs.get("compressed");
  return [blob.size, await new Response(blob.body).text()];
}

/** Plays a browser that loses the response to a write, and sends that again by itself. */
export async function resent({ endpoints, token }) {
  const db = connect({ endpoints, token, timeout: 60 });
  const limited = { status: 429, headers: { "retry-after": "3600" } };
  let isArmed;
  const twice = async (url, init) => {
    if (init.method !== "GET" && isArmed) {
      isArmed = false;
      await (await fetch(url, init)).text();
      if (url.endsWith("/add")) return Response.json({ error_type: "RATE_LIMITED" }, limited);
    }
    return fetch(url, init);
  };
  const unlucky = connect({ endpoints, token, timeout: 60, fetch: twice });
  const lose = (write) => ((isArmed = true), nameOf(write()));
  const seen = {
    createKey: await lose(() => unlucky.admin.createKey("once")),
    put: await lose(() => unlucky.blobs.put("mine", "x", { ifAbsent: true }).then(() => "stored")),
    add: await lose(() => unlucky.counter("twice").add(1)),
    refused: await nameOf(db.blobs.put("mine", "x", { ifAbsent: true })),
    keys: [],
  };
  await Promise.all([db.admin.createKey("pair"), db.admin.createKey("pair")]);
  for await (const { keyName } of db.admin.listKeys()) seen.keys.push(keyName);
  seen.keys.sort();
  return seen;
}

/** The requests of three reads, if a proxy fails all but GET. */
export async function readOnly(options) {
  const [original, methods] = [globalThis.fetch, []];
  globalThis.fetch = async (url, init) => {
    methods.push(init.method);
    return init.method === "GET" ? original(url, init) : new Response("", { status: 501 });
  };
  const db = connect(options);
  for (const key of "abc") await db.get(key);
  globalThis.fetch = original;
  return methods;
}
