// schedules.js - the cron schedules of a queue, from the two values that libraries keep for each.

import { badge, card, code, html, muted, paragraph, table } from "./dom.js";
import * as format from "./format.js";
import { jsonFault } from "./json.js";
import { PAGE_ROWS } from "./list.js";

/** @typedef {{name: string, cron?: string, tz?: string, last?: number}} Schedule */
/** @typedef {{rows: Schedule[], hasMore: boolean}} Schedules */

const MAX_CLOCK_SKEW_MS = 5 * 60 * 1000;
const TEXT_CHARACTERS = 120;

/**
 * By folder, what a value says of its schedule; null if it is other data.
 * @type {Record<string, (value: string) => Partial<Schedule>?>}
 */
const READERS = {
  schedule: (value) => (/^\d+$/.test(value) ? { last: Number(value) } : null),
  cron(value) {
    const { cron, tz } = (!jsonFault(value) && JSON.parse(value)) || {};
    return typeof cron === "string" ? { cron, tz: (typeof tz === "string" && tz) || "UTC" } : null;
  },
};

/**
 * @param {import("./view.js").Context} context @param {string} queue
 * @returns {Promise<Schedules>}
 */
export async function loadSchedules({ client }, queue) {
  /** @type {Map<string, Schedule>} */
  const found = new Map();
  let hasMore = false;
  for (const [folder, read] of Object.entries(READERS)) {
    const prefix = `${queue}/${folder}/`;
    const page = await client.get("/iterate/prefix", { prefix, values: true, limit: PAGE_ROWS });
    for (const { key, value, encoding } of page.data) {
      const [name, members] = [key.slice(prefix.length), !encoding && read(value)];
      // The last time of a further name may be on the next page.
      if (members && (!hasMore || found.has(name))) {
        found.set(name, { name, ...found.get(name), ...members });
      }
    }
    hasMore ||= Boolean(page.next);
  }
  return { rows: [...found.values()], hasMore };
}

/** @param {Schedule} schedule */
function lastCell({ last }) {
  if (last === undefined) return format.NONE;
  const age = Date.now() - last;
  return html("span", {}, format.date(new Date(last).toJSON()), " ", age < -MAX_CLOCK_SKEW_MS
    ? badge("in the future", "bad") : muted(`(${format.span(age / 1000)} ago)`));
}

/** @param {string | undefined} text */
const textCell = (text) => (text ? code(format.clip(text, TEXT_CHARACTERS)) : format.NONE);

/** @param {Schedules} schedules */
export function scheduleCards({ rows, hasMore }) {
  if (rows.length === 0) return [];
  const made = card("Schedules", table(rows, [
    ["Schedule", ({ name }) => code(name)],
    ["Cron", ({ cron }) => textCell(cron)],
    ["Zone", ({ tz }) => textCell(tz)],
    ["Last job or start", lastCell],
  ], ({ name }) => name));
  if (hasMore) made.append(paragraph(muted(code("insic queue schedules"), " lists the rest.")));
  made.dataset.key = "schedules";
  return [made];
}
