// values.js - the views of values and of the cache: the tree of keys, one key, and its editor.

import { hasStatus, nullIfMissing, Refusal } from "./client.js";
import { contentOf, preview, viewer } from "./content.js";
import { ask } from "./dialog.js";
import { badge, button, code, empty, html, paragraph, tiles } from "./dom.js";
import { EDITED_BYTES, Editor } from "./editor.js";
import { checkbox, field, input, option, secondsIn } from "./fields.js";
import * as format from "./format.js";
import { newName } from "./list.js";
import { address, go } from "./route.js";
import { headingIn, parentAddress, treeView } from "./tree.js";
import { ageNote, Live, refresh } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./content.js").Encoded} Encoded */

/**
 * The paths of a kind's calls begin with `base`.
 * @typedef {{title: string, noun: string, plural: string, of: string, base: string}} Kind
 */

/** @typedef {Encoded & {index?: number, ttl?: number, evict?: boolean}} Entry */
/** @typedef {Partial<Entry> & {key: string, bytes: number, readAt: number}} Item of a list */
/** @typedef {Entry & {size: number, readAt: number, card: Node}} Shown */

/** @type {Kind} */
const VALUES = { title: "Values", noun: "key", plural: "keys", of: "values", base: "" };
/** @type {Kind} */
const CACHE = {
  title: "Cache", noun: "cache entry", plural: "cache entries", of: "cache", base: "/cache",
};

const PREVIEWED_BYTES = 16 * 1024;
const FOLLOWED_BYTES = 64 * 1024;
const SHORTEST_TTL = 0.001;

/** @param {{ttl?: number, readAt: number}} item */
function timeLeft({ ttl = 0, readAt }) {
  const left = ttl - (performance.now() - readAt) / 1000;
  return left > 0 ? format.span(left) : "expired";
}

/** @param {Item} item */
const expiryCell = (item) =>
  html("span", {}, ...(item.evict ? [badge("evictable", "info"), " "] : []), timeLeft(item));

/**
 * The fields that only cache entries have.
 * @param {Kind} kind @param {Entry} [shown]
 */
function cacheFields(kind, shown) {
  const [ttl, evict] = [input(), checkbox(shown?.evict ? { checked: "" } : {})];
  const otherwise = shown ? "the time left" : "the default";
  const elements = [field("Time to live", ttl, `Such as 90s, 10m or 2h. Empty: ${otherwise}.`),
    option(evict, "Evictable: it may vanish sooner when the cache is full")];
  return {
    elements: kind === CACHE ? elements : [],
    /** @param {Entry?} [now] what the user has left alone stays as it is there */
    read: (now) => ({
      ttl: secondsIn(ttl) ?? (now?.ttl === undefined ? undefined : Math.max(now.ttl, SHORTEST_TTL)),
      evict: (now && evict.checked === evict.defaultChecked ? now.evict : evict.checked) ||
        undefined,
    }),
  };
}

/** @param {Context} context @param {Kind} kind @param {string} key @returns {Promise<Entry?>} */
async function read({ client }, { base }, key) {
  const answer = await client.get(`${base}/get`, { key }).catch(nullIfMissing);
  return answer && { ...answer, value: answer.data };
}

/**
 * Sets a key unless it has changed since it was `seen`, and returns whether it did.
 * The condition is a check, because the two values may have different encodings.
 * @param {import("./client.js").Write} write @param {Kind} kind @param {string} key
 * @param {Entry?} seen @param {Entry} entry
 */
async function setIfUnchanged(write, kind, key, seen, entry) {
  const condition = !seen ? { exists: false }
    : kind === CACHE ? { value: seen.value, encoding: seen.encoding } : { index: seen.index };
  const check = { call: "/check", of: kind.of, key, ...condition };
  try {
    await write("/transaction", { do: [check, { call: `${kind.base}/set`, key, ...entry }] });
    return true;
  } catch (error) {
    if (hasStatus(error, 409)) return false;
    throw error;
  }
}

/** @param {Context} context @param {Kind} kind */
function create(context, kind) {
  const [key, editor] = [input(newName(context), { required: "" }), new Editor()];
  const cache = cacheFields(kind);
  ask(context, {
    title: `New ${kind.noun}`,
    body: [field("Key", key), ...editor.elements, ...cache.elements],
    verb: "Create",
    async run({ write }) {
      const entry = { ...editor.read(), ...cache.read() };
      if (await setIfUnchanged(write, kind, key.value, null, entry)) return "Created.";
      throw new Error(`This ${kind.noun} already exists. Choose another key, or edit that one.`);
    },
  }, () => go(address(context.view, { key: key.value, by: context.params.by })));
}

/** @param {Context} context @param {Kind} kind @param {string} key @param {Entry} shown */
function edit(context, kind, key, shown) {
  const [editor, cache] = [new Editor(shown), cacheFields(kind, shown)];
  const conflict = html("div", { class: "stack" });
  /** @type {Entry?} */
  let seen = shown;

  /** @param {import("./dialog.js").Tools} tools */
  async function run({ write, signal }) {
    const value = editor.read();
    const entry = { ...value, ...(kind === CACHE && cache.read(await read(context, kind, key))) };
    if (await setIfUnchanged(write, kind, key, seen, entry)) return "Saved.";
    seen = await read(context, kind, key);
    // The box is required, so that a double click overwrites nothing.
    conflict.replaceChildren(
      option(checkbox({ required: "" }), seen ? "Replace the newer value" : "Create it again"),
      ...(seen ? [viewer("The newer value", key, contentOf(seen), signal)] : []));
    conflict.scrollIntoView({ block: "start" });
    const what = seen ? "was changed" : kind === CACHE ? "expired or was deleted" : "was deleted";
    throw new Error(`Not saved: this ${kind.noun} ${what} meanwhile. Your text is still here.`);
  }

  const body = [paragraph(code(key)), ...editor.elements, ...cache.elements, conflict];
  ask(context, { title: "Edit the value", body, verb: "Save", run });
}

/** @param {Context} context @param {Kind} kind @param {string} key */
function remove(context, { noun, base }, key) {
  ask(context, {
    title: `Delete this ${noun}?`,
    body: [paragraph("This deletes ", code(key), " and its value. It cannot be undone.")],
    verb: "Delete",
    destroys: true,
    run: ({ write }) => write(`${base}/delete`, { key }).then(() => "Deleted."),
  }, () => go(parentAddress(context, key)));
}

/** @param {Context} context @param {Kind} kind @param {string} key */
function keyView(context, kind, key) {
  const heading = headingIn(context, kind.title, key);
  /** @type {Shown?} */
  let last = null;

  async function load() {
    const entry = await read(context, kind, key);
    if (!entry) return (last = null);
    const content = contentOf(entry);
    const isSame = last?.value === entry.value && last.encoding === entry.encoding;
    const card = (isSame && last?.card) || viewer("Value", key, content, context.signal);
    return (last = { ...entry, readAt: performance.now(), size: content.size, card });
  }

  /** @param {Shown?} entry */
  const isCostly = (entry) => entry !== null && entry.size > FOLLOWED_BYTES;

  /** @param {Shown?} entry */
  function draw(entry) {
    const mayWrite = entry && context.mayWrite;
    heading.offer(
      ...(mayWrite && entry.size <= EDITED_BYTES
        ? [button("Edit", () => last && edit(context, kind, key, last), "primary")] : []),
      ...(isCostly(entry) ? [button("Refresh", () => refresh(context))] : []),
      ...(mayWrite ? [button("Delete", () => remove(context, kind, key), "danger")] : []));
    if (!entry) return [empty(`This ${kind.noun} does not exist.`)];
    const loadedAt = new Date(performance.timeOrigin + entry.readAt);
    return [...(isCostly(entry) ? [ageNote(loadedAt)] : []), tiles({
      Size: format.several(entry.size, "byte"),
      ...(kind === CACHE &&
        { "Expires in": timeLeft(entry), "Evictable": entry.evict ? "yes" : "no" }),
      ...(kind === VALUES && { "Written at index": format.count(entry.index) }),
    }), entry.card];
  }

  return [heading.element, ...new Live(context, { load, draw, isCostly }).elements];
}

/** @param {Context} context @param {Kind} kind */
function keysView(context, kind) {
  const { title, noun, plural, of, base } = kind;

  /**
   * Adds the small values. If the node refuses, the list does without.
   * @param {Item[]} items
   */
  async function complete(items) {
    for (const item of items) item.readAt = performance.now();
    const small = items.filter(({ bytes }) => bytes <= PREVIEWED_BYTES);
    if (small.length === 0) return;
    const body = JSON.stringify({ of, keys: small.map(({ key }) => key) });
    try {
      const { data } = await context.client.json("/batchget", { method: "POST", body });
      small.forEach((item, place) => {
        item.value = data[place]?.data;
        item.encoding = data[place]?.encoding;
      });
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
    }
  }

  /** @type {import("./dom.js").Column<Item>[]} */
  const columns = [
    ["Value", preview, "wide"],
    ["Size", ({ bytes }) => format.bytes(bytes), "number"],
  ];
  if (kind === CACHE) columns.push(["Expires in", expiryCell, "number"]);
  return treeView(context, {
    title, of, columns, complete,
    noun: plural,
    path: `${base}/iterate/prefix`,
    query: { details: true },
    hasPages: true,
    create: button(`New ${noun}`, () => create(context, kind), "primary"),
  });
}

/** @param {Kind} kind @returns {(context: Context) => Node[]} */
const viewOf = (kind) => (context) =>
  (context.params.key ? keyView(context, kind, context.params.key) : keysView(context, kind));

export const valuesView = viewOf(VALUES);
export const cacheView = viewOf(CACHE);
