import { expect, test, vi } from "vitest";

import { client } from "./helpers.js";

test("headers that JSON would drop are an error", async () => {
  const db = client();
  const wrong = [new Map([["a", "b"]]), new Headers({ a: "b" }), { a: undefined }, { a: 1 }, "a=b"];
  for (const headers of wrong as never[]) {
    await expect(db.queue("wrong headers").push("v", { headers })).rejects.toThrow(TypeError);
    expect(() => db.tx().publish("t", 1, { headers })).toThrow(TypeError);
  }
});

test("a request that stands for its signal gives a job none of its headers", async () => {
  const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  const queue = client().queue("request headers");
  const request = new Request("http://127.0.0.1/", { headers: { cookie: "secret" } });
  await queue.push("v", request as never);
  expect((await queue.pop())?.headers).toEqual({});
  expect(String(warn.mock.calls)).toContain("ignores inherited headers");
  warn.mockRestore();
});
