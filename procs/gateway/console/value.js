// value.js - shows any bytes: briefly in a table, and in a dialog as text or in hex.

import { explain } from "./client.js";
import { badge, button, code, empty, html, notice, say } from "./dom.js";
import * as format from "./format.js";

/**
 * @typedef {object} Content
 * @property {Uint8Array} head its first SHOWN_BYTES, or all of it
 * @property {number} size
 * @property {string} about what else is known of it
 * @property {(signal: AbortSignal) => Promise<Blob>} whole
 */

/** @typedef {(key: string) => Promise<Content>} Load */
/** @typedef {import("./view.js").Context} Context */

export const SHOWN_BYTES = 64 * 1024;
const HEX_BYTES = 4096;
const HEX_LINE_BYTES = 16;
const PREVIEW_CHARACTERS = 120;
const DOWNLOAD_START_MS = 10000;

/** @param {string} value @param {string} [encoding] */
export function decode(value, encoding) {
  if (encoding !== "base64") return new TextEncoder().encode(value);
  const text = atob(value);
  return new Uint8Array(text.length).map((_, at) => text.charCodeAt(at));
}

/** @param {Uint8Array} bytes @param {string} about @returns {Content} */
export function contentOf(bytes, about) {
  const head = bytes.subarray(0, SHOWN_BYTES);
  return { head, size: bytes.length, about, whole: async () => new Blob([bytes]) };
}

/** @param {string} value @param {string} [encoding] */
export function preview(value, encoding) {
  if (value === "") return badge("empty", "info");
  return withEncoding(format.clip(value, PREVIEW_CHARACTERS).replace(/\s+/g, " "), encoding);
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
    return /[\0-\x08]/.test(text) ? null : text;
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
 * @param {string} key @param {Content} content @param {AbortSignal} open @param {Node} problem
 */
function downloadButton(key, content, open, problem) {
  /** @type {AbortController | null} */
  let running = null;
  open.addEventListener("abort", () => running?.abort());
  const made = button("Download", async () => {
    if (running) return running.abort();
    const { signal } = (running = new AbortController());
    say(made, "Cancel download");
    const failure = await download(key, content, signal).then(() => "", explain);
    say(problem, signal.aborted ? "" : failure);
    say(made, "Download");
    running = null;
  });
  return made;
}

/** @param {string} key @param {Content} content @param {AbortSignal} open ends with the dialog */
function describe(key, content, open) {
  const text = textOf(content);
  const shown = content.head.subarray(0, text === null ? HEX_BYTES : SHOWN_BYTES);
  const facts = [`${format.count(content.size)} bytes`, content.about];
  if (shown.length < content.size) facts.push(`the first ${format.bytes(shown.length)} are shown`);
  const problem = notice();
  const save = downloadButton(key, content, open, problem);
  return [
    html("pre", { tabindex: "0", class: text === null ? "hex" : "" }, text ?? hexDump(shown)),
    html("div", { class: "bar" }, html("span", { class: "muted" }, facts.join(" · ")), save),
    problem,
  ];
}

/** @param {Context} context @param {string} key @param {Load} load */
async function openDialog({ signal }, key, load) {
  const open = new AbortController();
  const waiting = empty("Loading…");
  const dialog = html("dialog", { "aria-label": key });
  const title = html("div", { class: "bar" },
    html("h2", {}, code(key)), button("Close", () => dialog.close()));
  dialog.append(html("div", { class: "stack" }, title, waiting));
  dialog.addEventListener("close", () => {
    open.abort();
    dialog.remove();
  });
  signal.addEventListener("abort", () => open.abort(), { signal: open.signal });
  document.getElementById("view")?.append(dialog);
  dialog.showModal();
  try {
    waiting.replaceWith(...describe(key, await load(key), open.signal));
  } catch (error) {
    say(waiting, explain(error));
  }
}

/**
 * A key that opens its content.
 * @param {Context} context @param {string} key @param {Load} load
 */
export function keyButton(context, key, load) {
  return button(key, () => openDialog(context, key, load), "key");
}
