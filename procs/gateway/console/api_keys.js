// api_keys.js - the view of all API keys, and how root creates and revokes one.

import { ask, show } from "./dialog.js";
import { button, buttons, code, html, link, muted, paragraph, say } from "./dom.js";
import { checkbox, field, input, option, retentionIn } from "./fields.js";
import * as format from "./format.js";
import { List, PAGE_ROWS } from "./list.js";
import { address } from "./route.js";
import { limitFields } from "./usage.js";
import { Heading } from "./view.js";

/** @typedef {import("./view.js").Context} Context */

/**
 * An item of /admin/api/list. One without an id stands for a scope without keys.
 * @typedef {{key_name: string, id: string | null, scope: string, rights: string[], prefix: string,
 *   expires_at: string | null, last_used_at: string | null, alias_of?: string,
 *   created_at: string, last_key_name?: string}} ApiKey
 */

const RIGHTS = ["read", "write", "publish", "subscribe"];
const SCOPE_DIGITS = 8;

/** @param {string} scope */
export const shortScope = (scope) => scope.slice(0, SCOPE_DIGITS);

/** @param {Context} context @param {{key_name: string, key: string}} created */
function showSecret(context, { key_name, key }) {
  const copy = button("Copy", async () => {
    const isCopied = await navigator.clipboard.writeText(key).then(() => true, () => false);
    say(copy, isCopied ? "Copied" : "Could not copy");
  });
  show(context, "The new API key", [
    paragraph("This is the secret of ", code(key_name), ". Store it now: nobody can see it again."),
    html("pre", { class: "secret", tabindex: "0" }, key),
    ...(isSecureContext ? [html("p", {}, copy)] : []), // Only then is there a clipboard.
  ], "The secret is not shown again.");
}

/** @param {Context} context @param {string} [scope] of the tenant; without it, a new one */
export function createKey(context, scope) {
  const [name, prefix, expiry] = [input("", { required: "" }), input(), input()];
  const boxes = RIGHTS.map((value) => checkbox({ value, checked: "" }));
  const limits = scope ? undefined : limitFields({});
  /** @type {{key_name: string, key: string}} */
  let created;
  ask(context, {
    title: "New API key",
    body: [
      scope ? paragraph("It opens the data of the tenant ", code(shortScope(scope)), ".")
        : paragraph("It opens a new, empty tenant. To add a key to a tenant, open it in Tenants."),
      field("Name", name),
      html("fieldset", {}, html("legend", {}, "Rights"),
        ...boxes.map((box) => option(box, box.value))),
      field("Prefix", prefix, "It can use only keys and topics that begin with this. Empty: all."),
      field("Expires in", expiry, "Such as 12h or 90d. Empty: never."),
      ...(limits ? [paragraph("Limits of the tenant. ",
        muted("Sizes are such as 10MiB. Empty: as in limits.newScope, or else none.")),
      limits.element] : []),
    ],
    verb: "Create",
    async run({ write }) {
      const rights = boxes.filter(({ checked }) => checked).map(({ value }) => value);
      if (rights.length === 0) throw new Error("Choose at least one right.");
      const limited = limits?.changed() ?? [];
      created = await write("/admin/api/create", {
        key_name: name.value,
        scope,
        rights: rights.length < RIGHTS.length ? rights : undefined,
        prefix: prefix.value || undefined,
        expires_in: retentionIn(expiry),
        limits: limited.length > 0 ? Object.fromEntries(limited) : undefined,
      });
      return "Created.";
    },
  }, () => showSecret(context, created));
}

/** @param {Context} context @param {ApiKey} key */
function revoke(context, { id, key_name, alias_of }) {
  ask(context, {
    title: `Revoke this ${alias_of ? "alias" : "API key"}?`,
    body: [paragraph("Programs that use ", code(key_name), " (", code(id ?? ""),
      `)${alias_of ? "" : " or its aliases"} lose their access at once. The data stay. ` +
      "It cannot be undone.")],
    verb: "Revoke",
    destroys: true,
    run: ({ write }) => write("/admin/api/revoke", { id }).then(() => "Revoked."),
  });
}

/** @param {ApiKey} key */
function nameCell({ id, key_name, alias_of, last_key_name }) {
  if (!id) return last_key_name ? muted("None; the last was ", code(last_key_name)) : muted("None");
  return html("span", {}, code(key_name), ...(alias_of ? [muted(` (alias of ${alias_of})`)] : []));
}

/** @param {Context} context @returns {import("./dom.js").Column<ApiKey>[]} */
export const keyColumns = (context) => [
  ["Name", nameCell],
  ["Id", ({ id }) => (id ? code(id) : format.NONE), "id"],
  ["Tenant", ({ scope }) => link(address("tenants", { scope }), code(shortScope(scope)))],
  ["Rights", ({ id, rights }) =>
    (!id ? format.NONE : rights.length === RIGHTS.length ? "all" : rights.join(", "))],
  ["Prefix", ({ prefix }) => (prefix ? code(prefix) : format.NONE)],
  ["Expires", ({ expires_at }) => format.date(expires_at), "date"],
  ["Last used", ({ last_used_at }) => format.hour(last_used_at), "date"],
  ["Actions", (key) => (key.id
    ? buttons(button("Revoke", () => revoke(context, key), "quiet danger", key.key_name)) : ""),
  "actions"],
];

/** @param {ApiKey} key */
export const identifyKey = ({ id, scope }) => id ?? scope;

/** @param {Context} context */
export function apiKeysView(context) {
  const heading = new Heading("API keys");
  heading.offer(button("New API key", () => createKey(context), "primary"));
  const list = new List(context, {
    load: (after) => context.client.get("/admin/api/list", { after, limit: PAGE_ROWS }),
    identify: identifyKey,
    columns: () => keyColumns(context),
    nothing: "No API keys yet.",
  });
  return [heading.element, ...list.elements];
}
