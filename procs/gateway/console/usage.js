// usage.js - the limits of a scope and what it uses, and the view of the token's own.

import { card, code, html, table, tiles } from "./dom.js";
import * as format from "./format.js";
import { Heading, Live } from "./view.js";

/** @typedef {Record<string, number | null | undefined>} Amounts */
/** @typedef {{limits: Amounts, use: Amounts, counting?: boolean}} Usage the answer of /limits */

export const RESOURCES = [
  { field: "value_bytes", title: "Values, counters, locks", print: format.bytes },
  { field: "cache_bytes", title: "Cache", print: format.bytes },
  { field: "queue_bytes", title: "Queues", print: format.bytes },
  { field: "blob_bytes", title: "Blobs", print: format.bytes },
  { field: "event_bytes", title: "Retained events", print: format.bytes },
  { field: "requests_per_second", title: "Requests per second at a node", print: format.count },
  { field: "subscribers", title: "Subscribers at a node", print: format.count },
];

/** @param {Usage} usage @param {string} field */
export function percentUsed({ use, limits }, field) {
  const [used, limit] = [use[field], limits[field]];
  if (used == null || limit == null) return null;
  return limit > 0 ? Math.floor(100 * used / limit) : 100;
}

/** @param {number | null} percent */
export function share(percent) {
  if (percent === null) return format.NONE;
  const scale = { max: "100", low: "75", high: "90", optimum: "0" };
  return html("label", {}, html("meter", { value: String(percent), ...scale }), ` ${percent}%`);
}

/** @param {Usage} usage */
export function usageCard(usage) {
  const { limits, use, counting } = usage;
  const title = `Limits and use${counting ? " (the cluster is still counting)" : ""}`;
  return card(title, table(RESOURCES, [
    ["Resource", (resource) => resource.title],
    ["Used", ({ field, print }) => print(use[field]), "number"],
    ["Limit", ({ field, print }) => (limits[field] == null ? "none" : print(limits[field])),
      "number"],
    ["Share", ({ field }) => share(percentUsed(usage, field))],
  ]));
}

/** @param {import("./view.js").Context} context */
export function usageView(context) {
  const { entity, rights, prefix } = context.who;
  const load = () => context.client.get("/limits");
  return [
    new Heading("Usage").element,
    tiles({
      Key: code(entity),
      Rights: rights.replaceAll(",", ", "),
      Prefix: prefix ? code(prefix) : format.NONE,
    }),
    ...new Live(context, { load, draw: (usage) => [usageCard(usage)] }).elements,
  ];
}
