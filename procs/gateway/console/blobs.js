// blobs.js - the views of blobs: the tree of keys, one blob, and uploads.

import { hasStatus, nullIfMissing } from "./client.js";
import { HEAD_BYTES, utf8, viewer } from "./content.js";
import { ask } from "./dialog.js";
import { button, code, empty, html, paragraph, tiles } from "./dom.js";
import { field, input } from "./fields.js";
import * as format from "./format.js";
import { findOne, newName } from "./list.js";
import { address, go } from "./route.js";
import { headingIn, parentAddress, treeView } from "./tree.js";
import { Live } from "./view.js";

/** @typedef {import("./view.js").Context} Context */

/**
 * @typedef {{key: string, bytes: number, content_type: string, index: number,
 *   content_disposition?: string, cache_control?: string}} Listed
 */

/**
 * Loads only the beginning of a blob, which may have a gigabyte.
 * @param {Context} context @param {Listed} blob
 * @returns {Promise<import("./content.js").Content>}
 */
async function contentOf({ client, signal }, { key, bytes, index }) {
  /** @param {Record<string, string>} range @param {AbortSignal} until */
  const get = (range, until) =>
    // In /blobs/<key>, the browser would resolve the keys "." and "..".
    client.send("/blob/get", (response) => response.blob(),
      { query: { key }, headers: { ...range, "If-Match": `"${index}"` }, signal: until });
  const head = await get(bytes > HEAD_BYTES ? { Range: `bytes=0-${HEAD_BYTES - 1}` } : {}, signal);
  const whole = (/** @type {AbortSignal} */ until) => get({}, until);
  return { head: new Uint8Array(await head.arrayBuffer()), size: bytes, whole };
}

/**
 * @param {Context} context @param {string} key @param {HTMLInputElement} chooser
 * @param {Listed | null} old the version that it may replace
 * @param {import("./dialog.js").Tools} tools
 */
async function put({ client }, key, chooser, old, { signal, progress }) {
  const [body] = chooser.files ?? [];
  if (key === "." || key === "..") throw new Error("A browser cannot upload a blob of this name.");
  /** @type {Record<string, string>} */
  const headers = old ? { "If-Match": `"${old.index}"` } : { "If-None-Match": "*" };
  if (old?.content_disposition) headers["Content-Disposition"] = utf8(old.content_disposition);
  if (old?.cache_control) headers["Cache-Control"] = utf8(old.cache_control);
  const path = `/blobs/${encodeURIComponent(key)}`;
  progress(`Uploading ${format.bytes(body.size)}…`);
  try {
    await client.json(path, { method: "PUT", headers, body, signal });
  } catch (error) {
    if (!hasStatus(error, 412)) throw error;
    throw new Error(old
      ? "Not replaced: this blob was changed or deleted meanwhile. Cancel, and look at it again."
      : "This blob already exists. Choose another key, or replace that blob.",
    { cause: error });
  }
  return "Uploaded.";
}

const fileChooser = () => html("input", { type: "file", required: "" });

/** @param {Context} context */
function upload(context) {
  const [chooser, key] = [fileChooser(), input(newName(context), { required: "" })];
  let proposed = key.value;
  chooser.addEventListener("change", () => {
    if (key.value !== proposed) return;
    key.value = proposed = key.defaultValue + (chooser.files?.[0]?.name ?? "");
  });
  ask(context, {
    title: "New blob",
    body: [field("File", chooser), field("Key", key)],
    verb: "Upload",
    run: (tools) => put(context, key.value, chooser, null, tools),
  }, () => go(address(context.view, { key: key.value, by: context.params.by })));
}

/** @param {Context} context @param {Listed} blob */
function replace(context, blob) {
  const chooser = fileChooser();
  ask(context, {
    title: "Replace this blob?",
    body: [paragraph("The present content of ", code(blob.key), " will be lost."),
      field("File", chooser)],
    verb: "Replace",
    destroys: true,
    run: (tools) => put(context, blob.key, chooser, blob, tools),
  });
}

/** @param {Context} context @param {string} key */
function remove(context, key) {
  ask(context, {
    title: "Delete this blob?",
    body: [paragraph("This deletes ", code(key), " and its content. It cannot be undone.")],
    verb: "Delete",
    destroys: true,
    run: ({ write }) => write("/blob/delete", { key }).then(() => "Deleted."),
  }, () => go(parentAddress(context, key)));
}

/** @param {Context} context @param {string} key */
function blobView(context, key) {
  const heading = headingIn(context, "Blobs", key);
  /** @type {(Listed & {card: Node})?} */
  let last = null;

  async function load() {
    /** @type {Listed?} */
    const blob = await findOne(context, "/blobs", key);
    if (!blob) return (last = null);
    if (blob.index === last?.index) return last;
    const content = await contentOf(context, blob).catch(nullIfMissing);
    return (last = content && { ...blob, card: viewer("Content", key, content, context.signal) });
  }

  /** @param {(Listed & {card: Node})?} blob */
  function draw(blob) {
    heading.offer(...(blob && context.mayWrite ? [
      button("Replace", () => last && replace(context, last)),
      button("Delete", () => remove(context, key), "danger"),
    ] : []));
    if (!blob) return [empty("This blob does not exist.")];
    return [tiles({
      "Size": format.several(blob.bytes, "byte"),
      "Type": code(blob.content_type),
      "Written at index": format.count(blob.index),
      ...(blob.content_disposition && { "Content-Disposition": code(blob.content_disposition) }),
      ...(blob.cache_control && { "Cache-Control": code(blob.cache_control) }),
    }), blob.card];
  }

  return [heading.element, ...new Live(context, { load, draw }).elements];
}

/** @param {Context} context */
export function blobsView(context) {
  if (context.params.key) return blobView(context, context.params.key);
  /** @type {import("./dom.js").Column<Listed>[]} */
  const columns = [
    ["Type", ({ content_type }) => code(content_type)],
    ["Size", ({ bytes }) => format.bytes(bytes), "number"],
  ];
  const create = button("New blob", () => upload(context), "primary");
  return treeView(context,
    { title: "Blobs", noun: "blobs", path: "/blobs", columns, hasPages: true, create });
}
