// usage.js - the limits of a scope and what it uses, and the view of the token's own.

import { card, code, html, table, tiles } from "./dom.js";
import { bytesIn, countIn, field, input, isChanged, typed } from "./fields.js";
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

/**
 * The fields of a dialog for limits. `changed` returns those that the user has changed.
 * @param {Amounts} limits
 */
export function limitFields(limits) {
  const fields = RESOURCES.map(({ field: id, title, print }) => {
    const isSize = print === format.bytes;
    const control = input(typed(limits[id], isSize ? format.BYTE_UNITS : {}));
    return { id, title, control, read: isSize ? bytesIn : countIn };
  });
  return {
    element: html("div", { class: "columns" },
      ...fields.map(({ title, control }) => field(title, control))),
    changed: () => fields.filter(({ control }) => isChanged(control))
      .map(({ id, control, read }) => [id, read(control) ?? null]),
  };
}

/** @param {Usage} usage @param {string} id */
export function percentUsed({ use, limits }, id) {
  const [used, limit] = [use[id], limits[id]];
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
    ["Used", ({ field: id, print }) => print(use[id]), "number"],
    ["Limit", ({ field: id, print }) => (limits[id] == null ? "none" : print(limits[id])),
      "number"],
    ["Share", ({ field: id }) => share(percentUsed(usage, id))],
  ]));
}

/** @param {import("./view.js").Context} context */
export function usageView(context) {
  const { entity, rights, prefix } = context.who;
  // A short-lived token gets no use.
  const load = async () => ({ use: {}, ...await context.client.get("/limits") });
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
