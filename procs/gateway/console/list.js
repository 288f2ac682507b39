// list.js - a table of rows, one page at a time. The page is a part of the address.

import { button, buttons, empty, html, muted, table } from "./dom.js";
import { checkbox, input, option, searchForm } from "./fields.js";
import { count, visible } from "./format.js";
import { address, go } from "./route.js";
import { ageNote, Live } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @template Row @typedef {import("./dom.js").Column<Row>} Column */

/**
 * A page is costly if it takes many requests or bytes. It is then not loaded again by itself.
 * @template Row @typedef {{data: Row[], next?: string, isCostly?: boolean}} Page
 */

/**
 * @template Row
 * @typedef {object} Source
 * @property {(after: string | undefined) => Promise<Page<Row>>} load
 * @property {() => Promise<unknown>} [loadCheap] loads what is `above` a costly page
 * @property {(row: Row) => string | undefined} identify
 * @property {(rows: Row[]) => Column<Row>[]} columns
 * @property {string} nothing is shown if there are no rows at all
 * @property {boolean} [holdsRows] the rows stay in place while the user points at them
 * @property {() => Node[]} [above] what else `load` has found out
 * @property {(rows: Row[], chosen: string[]) => Node[]?} [actions] the buttons for the chosen rows,
 *   or for all if none is chosen. With null, the user cannot choose rows
 */

export const PAGE_ROWS = 50;

/** @template Row */
export class List {
  #context;
  #source;
  #live;
  /** @type {string[]} `after` of each page from the second to the current one */
  #trail;
  /** @type {string | undefined} */
  #next;
  /** @type {string[]} the ids of the rows that are shown */
  #shown = [];
  /** @type {Set<string>} A row stays chosen while it is not shown. */
  #chosen = new Set();

  /** @param {Context} context @param {Source<Row>} source */
  constructor(context, source) {
    const { after } = context.params;
    this.#context = context;
    this.#source = source;
    this.#trail = after ? history.state?.trail ?? [after] : [];
    this.#live = new Live(context, {
      load: async () => ({ ...await source.load(this.#trail.at(-1)), loadedAt: new Date() }),
      loadCheap: source.loadCheap,
      draw: (page) => this.#draw(page),
      isCostly: (page) => page.isCostly === true,
      holdsRows: source.holdsRows,
    });
    this.elements = this.#live.elements;
  }

  /** @param {string[]} ids @param {boolean} isChosen */
  choose(ids, isChosen) {
    for (const id of ids) {
      if (isChosen) this.#chosen.add(id);
      else this.#chosen.delete(id);
    }
    this.#live.draw();
  }

  /** @param {string[]} trail */
  #turn(trail) {
    const { view, params } = this.#context;
    this.#trail = trail;
    this.#next = undefined;
    history.replaceState({ trail }, "", address(view, { ...params, after: trail.at(-1) }));
    this.#live.refresh();
  }

  #pager() {
    const back = button("Previous", () => this.#turn(this.#trail.slice(0, -1)));
    const forward = button("Next", () => this.#next && this.#turn([...this.#trail, this.#next]));
    // A button that is really disabled would lose the keyboard's focus on the last page.
    back.ariaDisabled = String(this.#trail.length === 0);
    forward.ariaDisabled = String(!this.#next);
    return html("nav", { "aria-label": "Pages", "data-key": "pager" }, buttons(back, forward));
  }

  /** @param {() => string[]} ids @param {Record<string, string>} attributes */
  #box(ids, attributes = {}) {
    // As an attribute, the state makes `update` replace the box when it changes.
    const isChecked = ids().length > 0 && ids().every((id) => this.#chosen.has(id));
    const made = checkbox({ ...attributes, ...(isChecked && { checked: "" }) });
    made.addEventListener("change", () => this.choose(ids(), made.checked));
    return made;
  }

  /** @param {Node[]} actions */
  #chooser(actions) {
    const { size } = this.#chosen;
    const clear = button("Clear", () => this.choose([...this.#chosen], false), "quiet");
    return html("div", { class: "buttons", "data-key": "chooser" },
      option(this.#box(() => this.#shown), "All on this page"), ...actions,
      ...(size > 0 ? [muted(`${count(size)} chosen`), clear] : []));
  }

  /** @param {Column<Row>} column @returns {Column<Row>} */
  #withBoxes([title, cell, kind]) {
    return [title, (row) => {
      const id = this.#source.identify(row);
      const boxes = id ? [this.#box(() => [id], { "aria-label": `Choose ${id}` })] : [];
      return html("span", { class: "option" }, ...boxes, cell(row));
    }, kind];
  }

  /** @param {Page<Row> & {loadedAt: Date}} page */
  #draw({ data, next, isCostly, loadedAt }) {
    const { identify, nothing, above } = this.#source;
    this.#next = next;
    this.#shown = data.flatMap((row) => identify(row) ?? []);
    const isPaged = Boolean(next) || this.#trail.length > 0;
    const actions = this.#source.actions?.(data, [...this.#chosen]);
    const tools = [
      ...(actions ? [this.#chooser(actions)] : []),
      ...(isPaged ? [this.#pager()] : []),
    ];
    const [first, ...others] = this.#source.columns(data);
    const columns = [actions ? this.#withBoxes(first) : first, ...others];
    return [...(above?.() ?? []), html("div", { class: "card", "data-key": "list" },
      ...(isCostly ? [ageNote(loadedAt)] : []),
      html("div", { class: "tools" }, ...tools),
      data.length > 0
        ? table(data, columns, identify)
        : empty(isPaged ? "Nothing is on this page." : nothing))];
  }
}

/**
 * The prefix that the address asks for, or else that of the token.
 * @param {Context} context
 */
export const prefixOf = ({ params, who }) => params.prefix ?? who.prefix;

/**
 * A first text for the name of something new.
 * @param {Context} context
 */
export const newName = (context) =>
  (prefixOf(context).startsWith(context.who.prefix) ? prefixOf(context) : context.who.prefix);

/** @param {string} noun in the plural @param {string} prefix */
export const noneWith = (noun, prefix) =>
  (prefix ? `No ${noun} begin with “${visible(prefix)}”.` : `No ${noun} yet.`);

/**
 * The search for a prefix, and the list of what a call finds with it.
 * @template {{key: string}} Row
 * @param {Context} context @param {string} path @param {string} nothing
 * @param {Column<Row>[]} columns
 * @param {(rows: Row[]) => Row[]} arrange gets the rows whenever they were loaded
 */
export function searchableList(context, path, nothing, columns, arrange = (rows) => rows) {
  const { client, view } = context;
  const prefix = prefixOf(context);
  const text = input(prefix);
  const list = new List(context, {
    load: (after) => client.get(path, { prefix, after, limit: PAGE_ROWS })
      .then((page) => ({ ...page, data: arrange(page.data) })),
    identify: (/** @type {Row} */ { key }) => key,
    columns: () => columns,
    nothing,
  });
  const search = () => go(address(view, { prefix: text.value }));
  return [searchForm({ Prefix: text }, "Search", search), ...list.elements];
}

/**
 * Returns what a call lists about one key, or null.
 * @param {Context} context @param {string} path @param {string} key
 */
export async function findOne({ client }, path, key) {
  const { data: [first] } = await client.get(path, { prefix: key, limit: 1 });
  return first?.key === key ? first : null;
}
