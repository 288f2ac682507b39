// access.js - the views of what a token may do and has used, and of all API keys.

import { card, code, html, table, tiles } from "./dom.js";
import * as format from "./format.js";
import { List } from "./list.js";
import { live, REFRESH_MS } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {Record<string, number | null | undefined>} Amounts */

/**
 * @typedef {{key_name: string, id: string | null, scope: string, rights: string[], prefix: string,
 *   expires_at: string | null, last_used_at: string | null, alias_of?: string,
 *   last_key_name?: string}} ApiKey
 */

const RESOURCES = [
  { field: "value_bytes", title: "Values, counters, locks", print: format.bytes },
  { field: "cache_bytes", title: "Cache", print: format.bytes },
  { field: "queue_bytes", title: "Queues", print: format.bytes },
  { field: "blob_bytes", title: "Blobs", print: format.bytes },
  { field: "event_bytes", title: "Retained events", print: format.bytes },
  { field: "requests_per_second", title: "Requests per second at this node", print: format.count },
  { field: "subscribers", title: "Subscribers at this node", print: format.count },
];

/** @param {format.Amount} used @param {format.Amount} limit */
function share(used, limit) {
  if (used == null || limit == null) return format.NONE;
  const percent = String(limit > 0 ? Math.floor(100 * used / limit) : 100);
  const meter = html("meter", { value: percent, max: "100", low: "75", high: "90", optimum: "0" });
  return html("label", {}, meter, ` ${percent}%`);
}

/** @param {{limits: Amounts, use: Amounts}} answer */
function usageTable({ limits, use }) {
  return table(RESOURCES, [
    ["Resource", ({ title }) => title],
    ["Used", ({ field, print }) => print(use[field]), "number"],
    ["Limit", ({ field, print }) => (limits[field] == null ? "none" : print(limits[field])),
      "number"],
    ["Share", ({ field }) => share(use[field], limits[field])],
  ]);
}

/** @param {Context} context */
export function usageView({ client, who, signal }) {
  async function load() {
    const answer = await client.json("/limits");
    const title = `Limits and use${answer.counting ? " (the cluster is still counting)" : ""}`;
    return [card(title, usageTable(answer))];
  }
  const rights = who.rights.replaceAll(",", ", ");
  return [
    tiles({ Key: who.entity, Rights: rights, Prefix: who.prefix || format.NONE }),
    ...live(signal, REFRESH_MS, load),
  ];
}

/** @param {ApiKey} key */
function nameOf({ id, key_name, alias_of, last_key_name }) {
  if (!id) return `(a scope without keys${last_key_name ? `; the last was ${last_key_name}` : ""})`;
  return alias_of ? `${key_name} (alias of ${alias_of})` : key_name;
}

/** @param {Context} context */
export function apiKeysView(context) {
  /** @type {import("./dom.js").Column<ApiKey>[]} */
  const columns = [
    ["Name", (key) => code(nameOf(key))],
    ["Id", ({ id }) => code(id ?? format.NONE)],
    ["Scope", ({ scope }) => code(scope)],
    ["Rights", ({ id, rights }) => (id ? rights.join(", ") : format.NONE)],
    ["Prefix", ({ prefix }) => code(prefix || format.NONE)],
    ["Expires", ({ expires_at }) => format.date(expires_at)],
    ["Last used", ({ last_used_at }) => format.hour(last_used_at)],
  ];
  return new List(context, { noun: "API keys", path: "/admin/api/list", columns }).elements;
}
