// tenants.js - the views of all tenants with their use, and of the limits and keys of one.

import { createKey, identifyKey, keyColumns, shortScope } from "./api_keys.js";
import { nullIfMissing } from "./client.js";
import { ask, attempt } from "./dialog.js";
import { badge, button, buttons, code, html, link, muted, paragraph } from "./dom.js";
import { input, searchForm } from "./fields.js";
import * as format from "./format.js";
import { List, PAGE_ROWS } from "./list.js";
import { address, go } from "./route.js";
import { limitFields, percentUsed, RESOURCES, usageCard } from "./usage.js";
import { Heading, refresh } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./api_keys.js").ApiKey} ApiKey */
/** @typedef {import("./usage.js").Usage} Usage */

/** @typedef {{scope: string, name: string, keys: ApiKey[], hasNamesake?: boolean}} Tenant */

const PAGE_KEYS = 1000;
const NEARLY_FULL_PERCENT = 90;
const SHOWN_NAMES = 3;

/** How long the API key lasts with which root opens a tenant. */
export const VISIT_SECONDS = 900;
const VISIT_SUFFIX = " (opened by root)";
const KEY_NAME_BYTES = 128;

/**
 * Compares keys by what they may do: the prefix counts most, then the rights, then the expiry.
 * @param {ApiKey} one @param {ApiKey} other
 */
const widestFirst = (one, other) => one.prefix.length - other.prefix.length ||
  other.rights.length - one.rights.length || Number(!other.expires_at) - Number(!one.expires_at);

/**
 * A tenant has no name of its own, so it gets those of its widest keys. Their age does not count,
 * because it changes when a key is replaced.
 * @param {ApiKey[]} keys
 */
function nameOf(keys) {
  const [first] = [...keys].sort(widestFirst);
  const widest = keys.filter((key) => widestFirst(key, first) === 0);
  const names = [...new Set(widest.map((key) => key.key_name))].sort();
  return names.slice(0, SHOWN_NAMES).join(", ") + (names.length > SHOWN_NAMES ? ", …" : "");
}

/**
 * A key with which root has opened a tenant carries its name, which outlasts the key in a scope
 * that has no other.
 * @param {Context} context @param {Tenant} tenant
 */
function open(context, tenant) {
  const { scope, name } = tenant;
  const space = new Uint8Array(KEY_NAME_BYTES - VISIT_SUFFIX.length);
  const key_name = name.slice(0, new TextEncoder().encodeInto(name, space).read) + VISIT_SUFFIX;
  attempt(context, {
    title: "Open the tenant",
    body: [paragraph("This creates an API key for ", code(fullName(tenant)), ", which expires in ",
      format.span(VISIT_SECONDS), ".")],
    verb: "Open",
    async run({ write }) {
      const fields = { key_name, scope, expires_in: VISIT_SECONDS };
      await context.visit(await write("/admin/api/create", fields), fullName(tenant));
      return "Opened.";
    },
  });
}

/**
 * No call lists the scopes, so this reads all API keys.
 * @param {Context} context
 */
async function allTenants({ client, signal }) {
  /** @type {Map<string, Tenant>} */
  const tenants = new Map();
  let after;
  do {
    /** @type {{data: ApiKey[], next?: string}} */
    const page = await client.json("/admin/api/list",
      { query: { after, limit: PAGE_KEYS }, signal });
    for (const key of page.data) {
      const { scope, key_name, last_key_name } = key;
      const name = (last_key_name || key_name || scope).replace(VISIT_SUFFIX, "");
      const tenant = tenants.get(scope) ?? { scope, name, keys: [] };
      if (key.id) tenant.keys.push(key);
      tenants.set(scope, tenant);
    }
    after = page.next;
  } while (after);
  for (const tenant of tenants.values()) {
    const own = tenant.keys.filter(({ key_name }) => !key_name.endsWith(VISIT_SUFFIX));
    if (own.length > 0) tenant.name = nameOf(own);
  }
  const names = [...tenants.values()].map(({ name }) => name).sort();
  const shared = new Set(names.filter((name, place) => name === names[place + 1]));
  for (const tenant of tenants.values()) tenant.hasNamesake = shared.has(tenant.name);
  return tenants;
}

/** @param {Context} context @param {string} scope @returns {Promise<Usage?>} */
const usageOf = ({ client, signal }, scope) =>
  client.json("/limits", { query: { scope }, signal }).catch(nullIfMissing);

/** @param {Context} context @param {Tenant & Usage} tenant */
function editLimits(context, tenant) {
  const { scope, limits } = tenant;
  const fields = limitFields(limits);
  ask(context, {
    title: "Limits of the tenant",
    body: [
      paragraph(code(fullName(tenant)),
        ". Sizes are such as 64KiB, 10MiB or 2GiB. Empty: no limit."),
      fields.element,
    ],
    verb: "Save",
    async run({ write }) {
      const changed = fields.changed();
      if (changed.length === 0) return "Nothing has changed.";
      await write("/admin/limits", { scope, ...Object.fromEntries(changed) });
      return "Saved.";
    },
  });
}

/**
 * One page of rows that were all read.
 * @template Row @param {Row[]} rows @param {(row: Row) => string} identify
 * @param {string | undefined} after
 */
function pageOf(rows, identify, after) {
  const rest = rows.slice(rows.findIndex((row) => identify(row) === after) + 1);
  const next = rest.length > PAGE_ROWS ? identify(rest[PAGE_ROWS - 1]) : undefined;
  return { data: rest.slice(0, PAGE_ROWS), next, isCostly: true };
}

/** @param {Context} context @param {string} scope */
function tenantView(context, scope) {
  const heading = new Heading(`Tenant ${format.visible(shortScope(scope))}`,
    [link(address("tenants"), "Tenants")]);
  /** @type {(Tenant & Usage)?} */
  let last = null;

  /** @param {string | undefined} after */
  async function load(after) {
    const tenant = (await allTenants(context)).get(scope);
    const usage = tenant && await usageOf(context, scope);
    last = tenant && usage ? { ...tenant, ...usage } : null;
    return pageOf(last?.keys ?? [], identifyKey, after);
  }

  function above() {
    heading.offer(...(last ? [
      button("Open", () => last && open(context, last), "primary"),
      button("New API key", () => createKey(context, scope)),
      button("Set limits", () => last && editLimits(context, last)),
      button("Refresh", () => refresh(context)),
    ] : []));
    if (!last) return [];
    return [paragraph(code(last.name), muted(" has the scope ", code(scope))), usageCard(last)];
  }

  const list = new List(context, {
    load,
    above,
    identify: identifyKey,
    columns: () => keyColumns(context).filter(([title]) => title !== "Tenant"),
    get nothing() {
      return last ? "No key opens this tenant. Its data stay until you delete them."
        : "This tenant does not exist.";
    },
  });
  return [heading.element, ...list.elements];
}

/** @param {Usage} usage @param {(typeof RESOURCES)[number]} resource */
function useCell(usage, { field: id, print }) {
  const [used, limit, percent] = [print(usage.use[id]), usage.limits[id], percentUsed(usage, id)];
  if (percent === null) return used;
  return html("span", {}, percent >= NEARLY_FULL_PERCENT ? badge(used, "bad") : used,
    muted(` of ${print(limit)}`));
}

/**
 * People know when they have made or used a tenant, but not its scope.
 * @param {Tenant} tenant
 */
function datesOf({ keys }) {
  const own = keys.filter(({ key_name }) => !key_name.endsWith(VISIT_SUFFIX));
  const created = own.map(({ created_at }) => created_at).sort()[0];
  const used = own.flatMap(({ last_used_at }) => last_used_at ?? []).sort().at(-1);
  return html("span", { class: "muted dates" }, !created ? "no keys"
    : `created ${format.date(created)}, ${used ? `last used ${format.hour(used)}` : "never used"}`);
}

/** @param {Tenant} tenant */
function tenantCell(tenant) {
  const { scope, name, hasNamesake } = tenant;
  return html("span", {}, link(address("tenants", { scope }), code(name)), " ",
    muted(code(shortScope(scope))), ...(hasNamesake ? [" ", datesOf(tenant)] : []));
}

/**
 * A name that no other tenant has.
 * @param {Tenant} tenant
 */
const fullName = ({ scope, name, hasNamesake }) =>
  (hasNamesake ? `${name} ${shortScope(scope)}` : name);

/** @type {import("./dom.js").Column<Tenant & Usage>[]} */
const COLUMNS = [
  ["Tenant", tenantCell],
  ["API keys", ({ keys }) => format.count(keys.length), "number"],
];
for (const resource of RESOURCES.filter(({ print }) => print === format.bytes)) {
  COLUMNS.push([resource.title, (tenant) => useCell(tenant, resource), "number"]);
}

/** @param {Context} context */
export function tenantsView(context) {
  const { scope, name = "" } = context.params;
  if (scope) return tenantView(context, scope);

  /** @param {string | undefined} after */
  async function load(after) {
    const found = [...(await allTenants(context)).values()].filter((tenant) =>
      [tenant.name, ...tenant.keys.map((key) => key.key_name)].some((one) => one.includes(name)));
    const page = pageOf(found, (tenant) => tenant.scope, after);
    const rows = await Promise.all(page.data.map(async (tenant) => {
      const usage = await usageOf(context, tenant.scope);
      return usage ? [{ ...tenant, ...usage }] : [];
    }));
    return { ...page, data: rows.flat() };
  }

  const heading = new Heading("Tenants");
  heading.offer(button("New tenant", () => createKey(context), "primary"),
    button("Refresh", () => refresh(context)));
  const list = new List(context, {
    load,
    identify: (tenant) => tenant.scope,
    columns: () => [...COLUMNS, ["Actions", (tenant) =>
      buttons(button("Open", () => open(context, tenant), "quiet", fullName(tenant))),
    "actions"]],
    nothing: name ? "No API key has this in its name." : "No tenants yet.",
  });
  const text = input(name);
  const search = () => go(address("tenants", { name: text.value }));
  return [heading.element, searchForm({ Name: text }, "Search", search), ...list.elements];
}
