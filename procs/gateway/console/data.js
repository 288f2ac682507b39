// data.js - the views of stored data: values, cache, counters, queues and blobs.

import { Refusal } from "./client.js";
import { badge, code, html } from "./dom.js";
import * as format from "./format.js";
import { searchableList } from "./list.js";
import { contentOf, decode, keyButton, preview, SHOWN_BYTES } from "./value.js";

/** @typedef {import("./view.js").Context} Context */
/** @template Row @typedef {import("./dom.js").Column<Row>[]} Columns */

/**
 * @typedef {{key: string, length: number, leased: number, delayed: number, lease?: number,
 *   max_attempts?: number, dead?: string, dead_length?: number}} Queue
 */

const WITH_VALUES = { values: true };

/** @param {Context} context @param {string} noun @param {"" | "/cache"} base of the calls */
function keysAndValues(context, noun, base) {
  /** @param {string} key */
  async function load(key) {
    const { data, encoding, index, ttl } = await context.client.json(`${base}/get`, { key });
    const about = base ? `expires in ${format.seconds(ttl)}` : `written at index ${index}`;
    return contentOf(decode(data, encoding), about);
  }
  /** @type {Columns<{key: string, value: string, encoding?: string}>} */
  const columns = [
    ["Key", ({ key }) => keyButton(context, key, load)],
    ["Value", ({ value, encoding }) => preview(value, encoding), "wide"],
    ["Size", ({ value, encoding }) => format.bytes(decode(value, encoding).length), "number"],
  ];
  const path = `${base}/iterate/prefix`;
  return searchableList(context, { noun, path, query: WITH_VALUES, columns, isHeavy: true });
}

/** @param {Context} context */
export const valuesView = (context) => keysAndValues(context, "keys", "");

/** @param {Context} context */
export const cacheView = (context) => keysAndValues(context, "cache entries", "/cache");

/** @param {Context} context */
export function countersView(context) {
  /** @type {Columns<{key: string, text: string}>} JavaScript would round `value` above 2^53. */
  const columns = [
    ["Counter", ({ key }) => code(key)],
    ["Value", ({ text }) => format.count(BigInt(text)), "number"],
  ];
  const path = "/atomic/iterate/prefix";
  return searchableList(context, { noun: "counters", path, query: WITH_VALUES, columns });
}

/** @param {Context} context */
export function queuesView(context) {
  /** @param {string} key */
  async function peek(key) {
    const { value, encoding } = await context.client.json("/queue/peek", { key });
    return contentOf(decode(value, encoding), "the item that the next pop gets");
  }
  /** @param {Queue} queue */
  function deadLetters({ dead, dead_length }) {
    if (!dead) return format.NONE;
    const length = badge(format.count(dead_length), dead_length ? "bad" : "good");
    return html("span", {}, length, " in ", keyButton(context, dead, peek));
  }
  /** @type {Columns<Queue>} */
  const columns = [
    ["Queue", ({ key }) => keyButton(context, key, peek)],
    ["Ready", ({ length }) => format.count(length), "number"],
    ["Leased", ({ leased }) => format.count(leased), "number"],
    ["Delayed", ({ delayed }) => format.count(delayed), "number"],
    ["Lease", ({ lease }) => format.seconds(lease), "number"],
    ["Max. attempts", ({ max_attempts }) => format.count(max_attempts), "number"],
    ["Dead letters", deadLetters],
  ];
  return searchableList(context, { noun: "queues", path: "/queue/list", columns });
}

/**
 * Loads only the beginning of a blob, which may have a gigabyte.
 * @param {Context["client"]} client @param {string} key
 * @returns {Promise<import("./value.js").Content>}
 */
function loadBlob(client, key) {
  const path = "/blob/get"; // In /blobs/<key>, the browser would resolve the keys "." and "..".
  const query = { key };
  const headers = { Range: `bytes=0-${SHOWN_BYTES - 1}` };
  /** @param {Response} response */
  async function read(response) {
    const head = new Uint8Array(await response.arrayBuffer());
    return {
      head,
      size: Number(response.headers.get("Content-Range")?.split("/")[1] ?? head.length),
      about: response.headers.get("Content-Type") ?? "no type",
      whole,
    };
  }
  /** @param {AbortSignal} signal */
  const whole = (signal) => client.get(path, (response) => response.blob(), { query, signal });
  return client.get(path, read, { query, headers }).catch((error) => {
    const isEmpty = error instanceof Refusal && error.status === 416;
    if (isEmpty) return client.get(path, read, { query });
    throw error;
  });
}

/** @param {Context} context */
export function blobsView(context) {
  /** @type {Columns<{key: string, bytes: number, content_type: string}>} */
  const columns = [
    ["Key", ({ key }) => keyButton(context, key, () => loadBlob(context.client, key))],
    ["Type", ({ content_type }) => code(content_type)],
    ["Size", ({ bytes }) => format.bytes(bytes), "number"],
  ];
  return searchableList(context, { noun: "blobs", path: "/blobs", columns });
}
