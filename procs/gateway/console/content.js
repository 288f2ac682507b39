// content.js - shows any bytes: briefly in a table, and at length as an image, text, JSON or hex.

import { explain } from "./client.js";
import { badge, button, buttons, code, empty, html, muted, notice, say } from "./dom.js";
import * as format from "./format.js";
import { indented } from "./json.js";

/** @typedef {{value: string, encoding?: string}} Encoded bytes, as the calls have them */

/**
 * @typedef {object} Content
 * @property {Uint8Array} head its first HEAD_BYTES, or all of it
 * @property {number} size
 * @property {(signal: AbortSignal) => Promise<Blob>} whole
 */

export const HEAD_BYTES = 2 ** 20;
const IMAGE_BYTES = 16 * 2 ** 20;
const SHOWN_CHARACTERS = 64 * 1024;
const HEX_BYTES = 4096;
const HEX_LINE_BYTES = 16;
const PREVIEW_CHARACTERS = 120;
const DOWNLOAD_START_MS = 10000;

// How images begin. The stored type does not count, and SVG is missing because it can have scripts:
// opened in a tab of its own, an image has the origin of the console.
const IMAGE_TYPES = {
  "image/png": /^\x89PNG\r\n/,
  "image/jpeg": /^\xff\xd8\xff/,
  "image/gif": /^GIF8[79]a/,
  "image/webp": /^RIFF.{4}WEBP/s,
  "image/avif": /^.{4}ftypavi[fs]/s,
  "image/bmp": /^BM.{4}\0{4}/s,
  "image/x-icon": /^\0\0\x01\0[^\0]\0/,
};

let viewers = 0;

/** @param {Encoded} encoded */
export function decode({ value, encoding }) {
  if (encoding !== "base64") return new TextEncoder().encode(value);
  const text = atob(value);
  return new Uint8Array(text.length).map((_, at) => text.charCodeAt(at));
}

/**
 * Returns one character for each byte of a text, as headers and btoa take it.
 * @param {string} text
 */
export const utf8 = (text) =>
  Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");

/** @param {Encoded} encoded @returns {Content} */
export function contentOf(encoded) {
  const bytes = decode(encoded);
  const head = bytes.subarray(0, HEAD_BYTES);
  return { head, size: bytes.length, whole: async () => new Blob([bytes]) };
}

/** @param {string} text */
export const isPrintable = (text) => !/[\0-\x08]/.test(text);

/** @param {Uint8Array} head */
function imageType(head) {
  const start = String.fromCharCode(...head.subarray(0, 12));
  return Object.entries(IMAGE_TYPES).find(([, pattern]) => pattern.test(start))?.[0];
}

/**
 * The beginning of a text, in one line.
 * @param {string} text
 */
const excerpt = (text, characters = PREVIEW_CHARACTERS) =>
  format.clip(text, characters).replace(/\s+/g, " ");

/**
 * @param {Partial<Encoded>} encoded has no value if that was too large to be listed
 * @param {number} [characters]
 */
export function preview({ value, encoding }, characters) {
  if (value === undefined) return muted("not loaded");
  if (value === "") return badge("empty", "info");
  const type = encoding && imageType(decode({ value: value.slice(0, 16), encoding }));
  return type ? badge(type, "info") : withEncoding(excerpt(value, characters), encoding);
}

/** @param {string} text @param {string} [encoding] */
export function withEncoding(text, encoding) {
  return encoding ? html("span", {}, badge(encoding, "info"), " ", code(text)) : code(text);
}

/**
 * Returns null unless the content is printable UTF-8.
 * @param {Content} content
 */
function textOf({ head, size }) {
  try {
    // With `stream`, the last character may be incomplete.
    const decoder = new TextDecoder("utf-8", { fatal: true });
    const text = decoder.decode(head, { stream: head.length < size });
    return isPrintable(text) ? text : null;
  } catch {
    return null;
  }
}

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += HEX_LINE_BYTES) {
    const line = [...bytes.subarray(at, at + HEX_LINE_BYTES)];
    const digits = line.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const text = String.fromCharCode(...line).replace(/[^ -~]/g, ".");
    lines.push(`${at.toString(16).padStart(4, "0")}  ${digits.padEnd(3 * HEX_LINE_BYTES)} ${text}`);
  }
  return lines.join("\n");
}

/** @param {string} text @param {boolean} isWhole @param {string} kind */
function block(text, isWhole, kind = "") {
  const isCut = !isWhole || text.length > SHOWN_CHARACTERS;
  return [
    html("pre", { tabindex: "0", class: kind }, format.clip(text, SHOWN_CHARACTERS)),
    ...(isCut ? [muted("Only the beginning is shown. Download it to see all.")] : []),
  ];
}

/**
 * Returns null if the browser cannot decode the image.
 * @param {string} name @param {Content} content @param {string} type @param {AbortSignal} signal
 */
async function picture(name, { head, size, whole }, type, signal) {
  const file = new Blob([head.length < size ? await whole(signal) : head], { type });
  const image = html("img", { src: URL.createObjectURL(file), alt: `The image ${name}` });
  const isValid = await image.decode().then(() => true, () => false);
  URL.revokeObjectURL(image.src);
  return isValid ? [image, muted(`${image.naturalWidth} × ${image.naturalHeight} pixels`)] : null;
}

/** @param {string} name @param {Content} content @param {AbortSignal} signal */
async function download(name, content, signal) {
  // With its own type, a stored page could be opened as a page of this origin.
  const file = new Blob([await content.whole(signal)], { type: "application/octet-stream" });
  const href = URL.createObjectURL(file);
  html("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_START_MS);
}

/**
 * A button that starts a download, or cancels the one that runs. The end of `open` cancels it, too.
 * @param {string} name @param {Content} content @param {AbortSignal} open @param {Node} problem
 */
function downloadButton(name, content, open, problem) {
  /** @type {AbortController | null} */
  let running = null;
  const cancel = () => running?.abort();
  const made = button("Download", async () => {
    if (running) return cancel();
    const { signal } = (running = new AbortController());
    open.addEventListener("abort", cancel);
    say(made, "Cancel download");
    const failure = await download(name, content, signal).then(() => "", explain);
    open.removeEventListener("abort", cancel);
    say(problem, signal.aborted ? "" : failure);
    say(made, "Download");
    running = null;
  });
  return made;
}

/**
 * A card with the content. It has a state of its own, so make it once for each version.
 * @param {string} title @param {string} name of the file for a download @param {Content} content
 * @param {AbortSignal} signal ends its requests
 */
export function viewer(title, name, content, signal) {
  const { head, size } = content;
  const text = textOf(content);
  const json = text !== null && head.length === size ? indented(text) : null;
  const type = size <= IMAGE_BYTES ? imageType(head) : undefined;
  const problem = notice();
  const shown = html("div", { class: "stack" }, empty("Loading…"));
  const tools = buttons(downloadButton(name, content, signal, problem));
  const stored = () => {
    if (size === 0) return [empty("It is empty.")];
    return text === null
      ? block(hexDump(head.subarray(0, HEX_BYTES)), size <= HEX_BYTES, "hex")
      : block(text, head.length === size);
  };
  if (type) {
    picture(name, content, type, signal).catch((error) => say(problem, explain(error)))
      .then((made) => shown.replaceChildren(...(made ?? stored())));
  } else shown.replaceChildren(...(json === null ? stored() : block(json, true)));
  if (json !== null && json !== text) {
    let isIndented = true;
    const toggle = button("Show as stored", () => {
      isIndented = !isIndented;
      say(toggle, isIndented ? "Show as stored" : "Show indented");
      shown.replaceChildren(...(isIndented ? block(json, true) : stored()));
    });
    tools.prepend(toggle);
  }
  return html("section", { class: "card", "data-key": `viewer-${++viewers}` },
    html("div", { class: "bar" }, html("h2", {}, title), tools), problem, shown);
}
