// The times of schedules, on which the libraries of all languages agree.
import { readFileSync } from "node:fs";

import { expect, test } from "vitest";

import { Times } from "../src/jobs/cron.js";

interface Case {
  name: string;
  cron: string;
  tz?: string;
  after: string;
  next: string[];
}

const file = new URL("../../../tests/clients/cases/schedules.json", import.meta.url);
const cases = JSON.parse(readFileSync(file, "utf8")) as Record<"times" | "refused", Case[]>;

test.each(cases.times)("$name", ({ cron, tz, after, next }) => {
  const times = new Times(cron, tz);
  let last = Date.parse(after);
  for (const time of next.map((text) => Date.parse(text))) {
    expect(new Date(times.next(last))).toEqual(new Date(time));
    expect(times.latest(last, time - 1)).toBeUndefined();
    expect(times.latest(0, time)).toBe(time);
    last = time;
  }
});

test.each(cases.refused)("'$cron' in $tz is refused", ({ cron, tz }) => {
  expect(() => new Times(cron, tz)).toThrow(RangeError);
});
