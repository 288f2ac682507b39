// What only this library's objects offer: the methods of a Map, and `await using`.
import { Closed } from "insi";
import { expect, test } from "vitest";

import { client } from "./helpers.js";

test("a mirror reads like a Map", async () => {
  const db = client();
  await db.tx().set("map/a", "1").set("map/b", "2").commit();
  const mirror = await db.mirror("map/");
  const visited: unknown[] = [];
  mirror.forEach((value, key) => visited.push([key, value]));
  expect(visited).toEqual([...mirror]);
  expect([...mirror.keys()]).toEqual(["map/a", "map/b"]);
  expect([...mirror.values()]).toEqual([mirror.get("map/a"), mirror.get("map/b")]);
  expect([mirror.has("map/a"), mirror.has("map/c")]).toEqual([true, false]);
  expect(mirror.index).toBeGreaterThan(0);
});

test("the end of a block releases a lock, and closes a client", async () => {
  const db = client();
  const lock = await db.lock("disposed", { ttl: 600 });
  await lock[Symbol.asyncDispose]();
  await db.lock("disposed", { wait: 0 });
  await db[Symbol.asyncDispose]();
  await expect(db.get("k")).rejects.toThrow(Closed);
});
