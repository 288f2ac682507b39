// view.js - what all views share: their context, and how they stay up to date.

import { explain } from "./client.js";
import { empty, html, notice, say, update } from "./dom.js";

/**
 * The answer to GET /ping.
 * @typedef {object} Identity
 * @property {string} entity
 * @property {string} node
 * @property {string} leader
 * @property {"root" | "tenant"} role
 * @property {string} rights separated by commas
 * @property {string} prefix
 */

/**
 * A view is a function that takes this, and returns its elements.
 * @typedef {object} Context
 * @property {import("./client.js").Client} client
 * @property {Identity} who
 * @property {AbortSignal} signal ends when the user leaves the view
 */

export const REFRESH_MS = 2000;

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Runs a task until the signal ends. The runs never overlap, and rest while the page is hidden.
 * @param {AbortSignal} signal @param {number} pauseMs @param {() => unknown} task
 */
export async function repeat(signal, pauseMs, task) {
  while (!signal.aborted) {
    if (!document.hidden) await task();
    await sleep(pauseMs);
  }
}

/**
 * Elements that show what `load` returns, again and again. After an error the last content stays.
 * @param {AbortSignal} signal @param {number} pauseMs @param {() => Promise<Node[]>} load
 */
export function live(signal, pauseMs, load) {
  const problem = notice();
  const content = html("div", { class: "stack" }, empty("Loading…"));
  repeat(signal, pauseMs, async () => {
    try {
      update(content, ...await load());
      say(problem, "");
    } catch (error) {
      say(problem, explain(error));
    }
  });
  return [problem, content];
}
