// A node's name during an outage of DNS.
import dns from "node:dns";

import { Unavailable } from "insi";
import { expect, onTestFinished, test, vi } from "vitest";

import { client, refuse, serve } from "./helpers.js";

test.each([
  ["EAI_AGAIN", 30, true],
  ["silence", 30, true],
  ["EAI_AGAIN", 61, false],
  ["ENOTFOUND", 30, true],
])("after %s and %d idle seconds, the last address counts: %s", async (code, idle, counts) => {
  const { lookup } = dns;
  const real = performance.now.bind(performance);
  let isDown = false;
  const fake = (_: string, options: dns.LookupOptions, callback: (error: unknown) => void) => {
    if (!isDown) lookup("127.0.0.1", options, callback);
    else if (code !== "silence") setImmediate(callback, Object.assign(new Error(code), { code }));
  };
  const url = await serve((_, response) => {
    response.setHeader("connection", "close"); // So each request needs a lookup.
    response.end(JSON.stringify({ data: "v", index: 1 }));
  });
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(dns, "lookup").mockImplementation(fake as typeof lookup);
  const endpoints = url.replace("127.0.0.1", "db.test");
  await client({ endpoints }).set("k", "v");

  isDown = true;
  vi.spyOn(performance, "now").mockImplementation(() => real() + idle * 1000);

  const read = client({ endpoints, timeout: counts ? 20 : 0.5 }).get("k");
  if (counts) await expect(read).resolves.toMatchObject({ value: "v" });
  else await expect(read).rejects.toThrow(Unavailable);
});

test.each([
  ["a broken connection", false],
  ["a refusal", true],
  ["another cluster's 401", false],
])("after %s during the outage, the last address counts: %s", async (fault, counts) => {
  const { lookup } = dns;
  let isDown = false;
  let requests = 0;
  const fake = (_: string, options: dns.LookupOptions, callback: (error: unknown) => void) => {
    if (!isDown) lookup("127.0.0.1", options, callback);
    else setImmediate(callback, Object.assign(new Error("EAI_AGAIN"), { code: "EAI_AGAIN" }));
  };
  const url = await serve((_, response) => {
    response.setHeader("connection", "close");
    if (!isDown || ++requests > 1) response.end(JSON.stringify({ data: "v", index: 1 }));
    else if (counts) refuse(response, 503, "NO_LEADER");
    else if (fault.endsWith("401")) refuse(response, 401, "AUTHENTICATION_FAILED");
    else response.destroy();
  });
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(dns, "lookup").mockImplementation(fake as typeof lookup);
  const endpoints = url.replace("127.0.0.1", "db.test");
  await client({ endpoints }).set("k", "v");

  isDown = true;
  if (fault.endsWith("401")) await client({ endpoints }).get("k").catch(String);
  const read = client({ endpoints, timeout: counts ? 20 : 4 }).get("k");
  if (counts) await expect(read).resolves.toMatchObject({ value: "v" });
  else await expect(read).rejects.toThrow(Unavailable);
});
