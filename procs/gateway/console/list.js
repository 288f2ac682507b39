// list.js - a table of what a call lists, one page at a time, with a search by prefix.

import { explain } from "./client.js";
import { button, empty, html, notice, say, searchForm, table, update } from "./dom.js";
import { REFRESH_MS, repeat } from "./view.js";

/** @typedef {import("./view.js").Context} Context */

/**
 * @template Row
 * @typedef {object} Source
 * @property {string} noun what it lists, in the plural
 * @property {string} path
 * @property {import("./client.js").Query} [query]
 * @property {boolean} [isHeavy] a page can have megabytes, so it is not refreshed by itself
 * @property {import("./dom.js").Column<Row>[]} columns
 */

const PAGE_ROWS = 50;

/** @template Row */
export class List {
  #client;
  #source;
  #prefix;
  /** @type {string[]} `after` of each page from the second to the current one */
  #trail = [];
  /** @type {string | undefined} */
  #next;
  #requests = 0;
  #isLoading = false;
  #isLoaded = false;
  #problem = notice();
  #rows = html("div", { class: "card" }, empty("Loading…"));
  #page = html("span", { class: "muted", role: "status" });
  #back = button("Previous", () => this.#trail.length > 0 && this.#turn(this.#trail.slice(0, -1)));
  #forward = button("Next", () => this.#next && this.#turn([...this.#trail, this.#next]));
  #pager = html("div", { class: "bar", hidden: "" }, this.#page, this.#back, this.#forward);
  elements = [this.#pager, this.#problem, this.#rows];

  /** @param {Context} context @param {Source<Row>} source */
  constructor({ client, who, signal }, source) {
    this.#client = client;
    this.#source = source;
    this.#prefix = who.prefix;
    repeat(signal, REFRESH_MS, async () => {
      if (!this.#isLoading && !(source.isHeavy && this.#isLoaded)) await this.#load();
    });
  }

  /** @param {string} prefix */
  search(prefix) {
    this.#prefix = prefix;
    this.#turn([]);
  }

  /** @param {string[]} trail */
  #turn(trail) {
    this.#trail = trail;
    this.#next = undefined;
    this.#isLoaded = false;
    this.#load();
  }

  /** Responses can overtake each other, so only that of the latest request counts. */
  async #load() {
    const request = ++this.#requests;
    const { path, query } = this.#source;
    const place = { prefix: this.#prefix || undefined, after: this.#trail.at(-1) };
    this.#isLoading = true;
    try {
      const page = await this.#client.json(path, { ...query, ...place, limit: PAGE_ROWS });
      if (request === this.#requests) this.#show(page);
    } catch (error) {
      if (request === this.#requests) this.#fail(error);
    }
  }

  /** @param {{data: Row[], next?: string}} page */
  #show({ data, next }) {
    const { noun, columns } = this.#source;
    this.#isLoading = false;
    this.#isLoaded = true;
    this.#next = next;
    this.#pager.hidden = !next && this.#trail.length === 0;
    // A button that is really disabled would lose the keyboard's focus on the last page.
    this.#back.setAttribute("aria-disabled", String(this.#trail.length === 0));
    this.#forward.setAttribute("aria-disabled", String(!next));
    say(this.#page, `Page ${this.#trail.length + 1}`);
    say(this.#problem, "");
    const where = this.#prefix ? `begin with “${this.#prefix}”` : "yet";
    const nothing = `No ${noun} ${this.#pager.hidden ? where : "on this page"}.`;
    update(this.#rows, data.length > 0 ? table(data, columns) : empty(nothing));
  }

  /** @param {unknown} error */
  #fail(error) {
    this.#isLoading = false;
    say(this.#problem, explain(error));
    if (!this.#isLoaded) update(this.#rows, empty(`Could not list the ${this.#source.noun}.`));
  }
}

/**
 * @template Row
 * @param {Context} context
 * @param {Source<Row>} source
 */
export function searchableList(context, source) {
  const list = new List(context, source);
  const form = searchForm("Prefix", context.who.prefix, "Search", (text) => list.search(text));
  return [form, ...list.elements];
}
