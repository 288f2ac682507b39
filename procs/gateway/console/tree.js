// tree.js - keys as a tree of folders. The server knows only keys in their order, so a page reads
// the first keys of each folder and leaps over the rest. Its cost does not grow with the folders.

import { hasStatus } from "./client.js";
import { ask } from "./dialog.js";
import { button, code, html, link, muted, paragraph } from "./dom.js";
import { input, searchForm, select } from "./fields.js";
import * as format from "./format.js";
import { List, noneWith, PAGE_ROWS, prefixOf } from "./list.js";
import { address, go } from "./route.js";
import { Heading, refresh } from "./view.js";

/** @typedef {import("./view.js").Context} Context */

/**
 * The keys of one folder, or one key. A folder with one key is shown as that key.
 * @template Item
 * @typedef {{folder?: string, items: Item[], hasMore?: boolean}} Group
 */

/**
 * @template Item
 * @typedef {object} Tree
 * @property {string} title
 * @property {string} noun what it lists, in the plural
 * @property {string} path of the call that lists the keys
 * @property {import("./client.js").Query} [query]
 * @property {import("./dom.js").Column<Item>[]} columns after that of the key
 * @property {(items: Item[]) => Promise<void>} [complete] adds to the items of a page, at a cost
 * @property {boolean} [hasPages] each key has a view of its own
 * @property {string} [of] of /delete/prefix, if that call can delete these keys
 * @property {Node} create the button that adds a key
 */

const SEPARATORS = { "": "/ and :", "/": "/ only", ":": ": only", "none": "no folders" };
const SCANNED_KEYS = 250;
const KEY_BYTES = 480;
const SHOWN_ANCESTORS = 6;
const ANCESTOR_CHARACTERS = 32;

/**
 * Returns the folders that a key is in, the outermost first.
 * @param {Context} context @param {string} key
 */
function foldersOf({ params }, key) {
  const separators = params.by === "none" ? "" : params.by ?? "/:";
  return [...key.matchAll(/[/:]/g)].flatMap(({ 0: found, index = 0 }) =>
    (separators.includes(found) ? [key.slice(0, index + 1)] : []));
}

/**
 * Returns the greatest key that a folder can hold.
 * @param {string} folder
 */
function lastKeyIn(folder) {
  const free = Math.max(0, KEY_BYTES - new TextEncoder().encode(folder).length);
  return folder + "\u{10ffff}".repeat(free >> 2) + ["", "\x7f", "\u07ff", "\uffff"][free & 3];
}

/** @template Item @param {Group<Item>} group */
const isFolder = ({ items, hasMore }) => items.length > 1 || hasMore === true;

/** @template {{key: string}} Item @param {Group<Item>} group */
const nameOf = (group) => (isFolder(group) && group.folder) || group.items[0].key;

/**
 * @template {{key: string}} Item
 * @param {Item[]} items @param {(key: string) => string | undefined} folderOf
 */
function grouped(items, folderOf) {
  /** @type {Group<Item>[]} */
  const groups = [];
  for (const item of items) {
    const [folder, last] = [folderOf(item.key), groups.at(-1)];
    if (folder && folder === last?.folder) last.items.push(item);
    else groups.push({ folder, items: [item] });
  }
  return groups;
}

/**
 * @template {{key: string}} Item
 * @param {Context} context @param {Tree<Item>} tree @param {string | undefined} after a row's name
 * @returns {Promise<import("./list.js").Page<Group<Item>>>}
 */
async function scan(context, { path, query }, after) {
  const { client, signal } = context;
  const prefix = prefixOf(context);
  /** @param {string} key */
  const folderOf = (key) => foldersOf(context, key).find(({ length }) => length > prefix.length);
  /** @type {Group<Item>[]} */
  const rows = [];
  let place = after && folderOf(after) === after ? lastKeyIn(after) : after;
  let requests = 0;
  do {
    const range = { ...query, prefix, after: place, limit: SCANNED_KEYS };
    /** @type {{data: Item[], next?: string} | null} At a limit of requests, the page ends early. */
    const page = await client.json(path, { query: range, signal }).catch((error) => {
      if (hasStatus(error, 429) && rows.length > 0) return null;
      throw error;
    });
    if (!page) break;
    requests++;
    const groups = grouped(page.data, folderOf);
    const last = groups.at(-1);
    place = page.next;
    if (place && last?.folder && groups.length > 1) {
      groups.pop(); // The next request begins with this folder, and may see all of it.
      place = groups.at(-1)?.items.at(-1)?.key;
    } else if (place && last?.folder) {
      last.hasMore = true;
      place = lastKeyIn(last.folder);
    }
    rows.push(...groups);
  } while (place && rows.length <= PAGE_ROWS);
  const data = rows.slice(0, PAGE_ROWS);
  const next = place || rows.length > PAGE_ROWS ? nameOf(data[data.length - 1]) : undefined;
  return { data, next, isCostly: requests > 1 };
}

/** @param {Context} context @param {string} [prefix] */
const folderAddress = ({ view, params }, prefix) => address(view, { prefix, by: params.by });

/**
 * Returns the address of the folder that a key is in.
 * @param {Context} context @param {string} key
 */
export const parentAddress = (context, key) =>
  folderAddress(context, foldersOf(context, key.slice(0, -1)).at(-1));

/**
 * The heading of a key or folder, with links to the folders above it.
 * @param {Context} context @param {string} title of the whole tree @param {string} name
 */
export function headingIn(context, title, name) {
  if (!name) return new Heading(title);
  const ancestors = foldersOf(context, name.slice(0, -1)).map((folder, depth, folders) => {
    const own = folder.slice(folders[depth - 1]?.length);
    return link(folderAddress(context, folder), code(format.clip(own, ANCESTOR_CHARACTERS)));
  });
  const top = link(folderAddress(context), title);
  return new Heading(code(name), [top, ...ancestors.slice(-SHOWN_ANCESTORS)]);
}

/** @param {Context} context @param {string} noun @param {string} of @param {string} prefix */
function deleteAll(context, noun, of, prefix) {
  ask(context, {
    title: `Delete these ${noun}?`,
    body: [paragraph(`This deletes all ${noun} that begin with `, code(prefix),
      ", on all pages and in all folders. It cannot be undone.")],
    verb: "Delete all",
    destroys: true,
    async run({ write, progress }) {
      for (let total = 0; ;) {
        const { deleted, more } = await write("/delete/prefix", { prefix, of });
        total += deleted;
        if (!more) return `Deleted ${format.several(total, "key")}.`;
        progress(`${format.count(total)} deleted…`);
      }
    },
  });
}

/**
 * @template {{key: string}} Item
 * @param {Context} context @param {Tree<Item>} tree
 */
export function treeView(context, tree) {
  const { view, params, who, mayWrite } = context;
  const { noun, of, complete } = tree;
  const prefix = prefixOf(context);
  const folder = foldersOf(context, prefix).at(-1) ?? "";
  const heading = headingIn(context, tree.title, folder);

  /** @param {string | undefined} after */
  async function load(after) {
    const page = await scan(context, tree, after);
    await complete?.(page.data.flatMap((row) => (isFolder(row) ? [] : row.items)));
    const isCostly = page.isCostly || complete !== undefined;
    const mayDelete = mayWrite && of && prefix && prefix.startsWith(who.prefix) &&
      page.data.length > 0;
    heading.offer(
      ...(mayWrite ? [tree.create] : []),
      ...(isCostly ? [button("Refresh", () => refresh(context))] : []),
      ...(mayDelete ? [button("Delete all", () => deleteAll(context, noun, of, prefix), "danger")]
        : []));
    return { ...page, isCostly };
  }

  /** @param {Group<Item>} row */
  function nameCell(row) {
    const whole = nameOf(row);
    const name = code(whole.slice(folder.length) || whole);
    if (isFolder(row)) {
      return html("span", {}, html("a", { class: "folder", href: folderAddress(context, whole) },
        name), " ", muted(`${format.count(row.items.length)}${row.hasMore ? "+" : ""}\u00a0keys`));
    }
    return tree.hasPages ? link(address(view, { key: whole, by: params.by }), name) : name;
  }

  /** @type {import("./dom.js").Column<Group<Item>>[]} */
  const columns = [["Key", nameCell]];
  for (const [title, cell, kind] of tree.columns) {
    columns.push([title, (row) => (isFolder(row) ? "" : cell(row.items[0])), kind]);
  }
  const list = new List(context,
    { load, identify: nameOf, columns: () => columns, nothing: noneWith(noun, prefix) });
  const [text, by] = [input(prefix), select(SEPARATORS, params.by)];
  const search = () => go(address(view, { prefix: text.value, by: by.value }));
  const form = searchForm({ Prefix: text, Folders: by }, "Search", search);
  return [heading.element, form, ...list.elements];
}
