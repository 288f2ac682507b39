// The calls for the root token that the conformance suite leaves out.
import { AuthenticationFailed } from "insi";
import { expect, test } from "vitest";

import { client } from "./helpers.js";

const root = () => client({ token: process.env.INSI_TEST_ROOT ?? "" }).admin;

test("a key gets its expiry, and its scope keeps the limits that nobody changes", async () => {
  const admin = root();
  const limits = { valueBytes: 1000, blobBytes: 2000, requestsPerSecond: 300 };
  const { id } = await admin.createKey("limited", { expiresIn: 7200, limits });
  await admin.setLimits(id, { blobBytes: null, requestsPerSecond: 400 });
  await expect(admin.setLimits(id, { valueBytes: NaN })).rejects.toThrow("NaN");
  expect(await admin.limits(id)).toMatchObject({
    limits: { valueBytes: 1000, blobBytes: null, requestsPerSecond: 400 },
    use: { valueBytes: 0 },
  });
  const hours = [];
  for await (const key of admin.listKeys()) {
    if (key.id === id) hours.push(Date.parse(key.expiresAt ?? "") - Date.parse(key.createdAt));
  }
  expect(hours.map((ms) => Math.round(ms / 3_600_000))).toEqual([2]);
});

test("shared data outlasts a revocation, and is deleted only on request", async () => {
  const admin = root();
  const owner = await admin.createKey("owner");
  const revoked = await admin.createKey("a", { scope: owner.id });
  const deleted = await admin.createKey("b", { scope: owner.id });
  const db = client({ token: owner.key });
  await db.set("k", "v");
  await admin.revokeKey(revoked.id);
  await expect(admin.deleteKey(deleted.id, {} as never)).rejects.toThrow(/revokeKey/);
  expect((await db.get("k"))?.text).toBe("v");
  await admin.deleteKey(deleted.id, { data: true });
  await expect(db.get("k")).rejects.toThrow(AuthenticationFailed);
});

test("each change of the members has its call", async () => {
  const sent: unknown[] = [];
  const { admin } = client({
    fetch(url, init) {
      sent.push([url.split("/admin/")[1], JSON.parse(init.body as string)]);
      return Promise.resolve(Response.json({}));
    },
  });
  await admin.join("a", "db3:2222");
  await admin.transfer("b");
  await admin.remove("c");
  expect(sent).toEqual([
    ["cluster/join", { id: "a", raft_address: "db3:2222" }],
    ["cluster/transfer", { id: "b" }],
    ["cluster/remove", { id: "c" }],
  ]);
});
