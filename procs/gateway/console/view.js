// view.js - what all views share: their context, their heading, and how they stay up to date.

import { explain, hasStatus } from "./client.js";
import { buttons, empty, html, notice, say, update } from "./dom.js";
import { second } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */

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
 * What lasts from signing in to signing out.
 * @typedef {object} Session
 * @property {import("./client.js").Client} client
 * @property {Identity} who
 * @property {boolean} mayWrite
 * @property {EventTarget} changes gets the event "change" when the data must be loaded again
 * @property {(text: string) => void} report shows what an action has done
 * @property {(key: {key: string, id: string}, tenant: string) => Promise<void>} visit lets root
 *   continue with this API key, until it returns
 * @property {AbortSignal} signedIn
 */

/**
 * A view is a function that takes this, and returns its elements. The signal ends when the user
 * leaves the view.
 * @typedef {Session & import("./route.js").Route & {signal: AbortSignal}} Context
 */

/**
 * @template Data
 * @typedef {object} Subject
 * @property {() => Promise<Data>} load
 * @property {(data: Data) => Node[]} draw
 * @property {(data: Data) => boolean} [isCostly] it is loaded again only by `refresh`
 * @property {() => Promise<unknown>} [loadCheap] keeps what is shown beside costly data up to date
 * @property {boolean} [holdsRows] it does not change by itself while the user points at its table
 * @property {number} [pauseMs]
 * @property {boolean} [needsLeader] it is out of date while the node has no leader
 */

const REFRESH_MS = 2000;
const RATE_LIMITED_MS = 1000;
const AIM_MS = 30000; // A pointer that has rested for this long must not freeze the view.

/**
 * Loads the data of the view again.
 * @param {Session} session
 */
export const refresh = ({ changes }) => changes.dispatchEvent(new Event("change"));

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * For `catch`: turns 429 into a pause and null, after which the caller asks again.
 * @param {unknown} error
 */
export async function nullIfLimited(error) {
  if (!hasStatus(error, 429)) throw error;
  await sleep(RATE_LIMITED_MS);
  return null;
}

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
 * Marks costly data, which do not change by themselves as all others do.
 * @param {Date} loadedAt
 */
export const ageNote = (loadedAt) => html("p", { "class": "muted", "data-key": "age" },
  `As of ${second(loadedAt)}. “Refresh” loads this again.`);

/** The title of a view, the links to the views above it, and its buttons. */
export class Heading {
  #buttons = buttons();

  /** @param {Child} title @param {Node[]} above */
  constructor(title, above = []) {
    const path = above.length > 0 ? [html("nav", { "aria-label": "Path" }, ...above)] : [];
    this.element = html("div", { class: "heading" },
      ...path, html("h1", { tabindex: "-1" }, title), this.#buttons);
  }

  /** @param {Node[]} made */
  offer(...made) {
    update(this.#buttons, ...made);
  }
}

/**
 * Shows data, and loads them again and again. After an error the last content stays.
 * @template Data
 */
export class Live {
  #subject;
  /** @type {{data: Data} | undefined} */
  #last;
  #isWanted = true;
  #wake = () => {};
  #pointedAt = -Infinity;
  #problem = notice();
  #content = html("div", { class: "stack" }, empty("Loading…"));
  #held = html("p", { class: "hint held", hidden: "" }, "Not refreshed while you point at a row.");
  elements = [this.#problem, this.#content, this.#held];

  /** @param {Context} context @param {Subject<Data>} subject */
  constructor({ changes, signal }, subject) {
    this.#subject = subject;
    this.#content.classList.toggle("needs-leader", subject.needsLeader ?? true);
    changes.addEventListener("change", () => this.refresh(), { signal });
    this.#content.addEventListener("pointermove", ({ pointerType }) => {
      if (subject.holdsRows && pointerType !== "touch") this.#pointedAt = performance.now();
    });
    this.#follow(signal);
  }

  /** Loads the data at once. An answer that is under way may be too old, and does not count. */
  refresh() {
    this.#isWanted = true;
    this.#pointedAt = -Infinity;
    this.#wake();
  }

  /** Draws the same data again. */
  draw() {
    if (this.#last) update(this.#content, ...this.#subject.draw(this.#last.data));
  }

  /** @param {AbortSignal} signal */
  async #follow(signal) {
    const { isCostly, pauseMs = REFRESH_MS } = this.#subject;
    while (!signal.aborted) {
      const isKept = this.#last && !this.#problem.textContent && isCostly?.(this.#last.data);
      if (this.#isWanted || !(document.hidden || isKept)) await this.#load();
      else if (!document.hidden) await this.#loadCheap();
      if (this.#isWanted) continue;
      await new Promise((resolve) => {
        this.#wake = () => resolve(null);
        setTimeout(resolve, pauseMs);
      });
    }
  }

  /** After an error it loads all again, which also reports the error. */
  async #loadCheap() {
    try {
      await this.#subject.loadCheap?.();
      this.draw();
    } catch (error) {
      if (!hasStatus(error, 429)) this.#isWanted = true;
    }
  }

  /** New data could put another row under the pointer, just before a click. */
  #isAimedAt() {
    return performance.now() - this.#pointedAt < AIM_MS &&
      this.#content.querySelector("tbody:hover") !== null;
  }

  async #load() {
    const mayHold = !this.#isWanted && !this.#problem.textContent;
    this.#isWanted = false;
    let data;
    try {
      data = await this.#subject.load();
    } catch (error) {
      if (this.#isWanted) return;
      say(this.#problem, explain(error));
      this.#held.hidden = true;
      if (!this.#last) update(this.#content);
      return;
    }
    if (this.#isWanted) return;
    this.#held.hidden = !(mayHold && this.#isAimedAt());
    if (!this.#held.hidden) return;
    this.#last = { data };
    say(this.#problem, "");
    this.draw();
  }
}
