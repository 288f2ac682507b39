// dom.js - builds elements. Strings always become text, so stored data can never become markup.

import { NONE, visible } from "./format.js";

/** @typedef {Node | string} Child */

/**
 * A phone omits a cell that has nothing, and a count that is 0.
 * @typedef {"id" | "date" | "label" | "number" | "number count" | "wide" | "actions"} ColumnKind
 */

/**
 * @template Row
 * @typedef {[title: string, cell: (row: Row) => Child, kind?: ColumnKind]} Column
 */

/**
 * @template {Element} Made
 * @param {Made} made
 * @param {Record<string, string>} attributes
 * @param {Child[]} children
 */
function fill(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string>} attributes
 * @param {Child[]} children
 */
export function html(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/** @param {string} tag @param {Record<string, string>} attributes @param {Child[]} children */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/** @param {Node} node */
const keyOf = (node) => (node instanceof HTMLElement ? node.dataset.key : undefined);

/** @param {ChildNode} old @param {Node} made */
function patch(old, made) {
  if (old.isEqualNode(made)) return;
  if (old.nodeName !== "BUTTON" && old.cloneNode().isEqualNode(made.cloneNode())) {
    update(old, ...made.childNodes);
    return;
  }
  const hadFocus = old === document.activeElement;
  old.replaceWith(made);
  if (hadFocus && made instanceof HTMLElement) made.focus({ preventScroll: true });
}

/**
 * Gives an element these children, but keeps the nodes that did not change, and with them the focus
 * and the selection. So buttons that are equal must do the same. An element with `data-key` only
 * stands for one with the same key, wherever that is now.
 * @param {Node} parent
 * @param {Node[]} children
 */
export function update(parent, ...children) {
  const keys = new Set(children.map(keyOf));
  for (const old of [...parent.childNodes]) {
    if (keyOf(old) !== undefined && !keys.has(keyOf(old))) old.remove();
  }
  children.forEach((child, place) => {
    const old = parent.childNodes[place];
    if (old && keyOf(old) === keyOf(child)) patch(old, child);
    else parent.insertBefore(child, old ?? null);
  });
  for (const old of [...parent.childNodes].slice(children.length)) old.remove();
}

/**
 * Sets a text. Screen readers repeat an alert only if it has changed.
 * @param {Node} element @param {string} text
 */
export function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * @param {string} label @param {() => void} action @param {string} kind
 * @param {string} [object] what it acts on, for screen readers, if other buttons have this label
 */
export function button(label, action, kind = "", object) {
  const name = object === undefined ? undefined : { "aria-label": `${label} ${object}` };
  const made = html("button", { type: "button", class: kind, ...name }, label);
  made.addEventListener("click", () => action());
  return made;
}

/** @param {Child[]} made */
export const buttons = (...made) => html("div", { class: "buttons" }, ...made);

/** @param {string} href @param {Child[]} content */
export const link = (href, ...content) => html("a", { href }, ...content);

/** @param {string} href @param {boolean} isCurrent @param {Child[]} content */
export const tabLink = (href, isCurrent, ...content) =>
  html("a", { href, ...(isCurrent && { "aria-current": "page" }) }, ...content);

/**
 * A name or a piece of data that a user chose.
 * @param {string} text
 */
export const code = (text) => html("code", {}, visible(text));

/** @param {Child[]} content */
export const paragraph = (...content) => html("p", {}, ...content);

/** @param {Child[]} content */
export const muted = (...content) => html("span", { class: "muted" }, ...content);

/** @param {Child[]} content */
export const hint = (...content) => html("p", { class: "hint" }, ...content);

/** @param {Child[]} content */
export const empty = (...content) => html("p", { class: "empty" }, ...content);

/** @param {string} text @param {"info" | "good" | "warn" | "bad"} kind */
export const badge = (text, kind) => html("span", { class: `badge ${kind}` }, text);

/** The place for an error. It is invisible while it has no text. */
export const notice = (text = "") => html("p", { class: "notice", role: "alert" }, text);

/** @param {string} title @param {Child[]} content */
export function card(title, ...content) {
  return html("section", { class: "card" }, html("h2", {}, title), ...content);
}

/** @param {Record<string, Child>} facts by their names */
export function tiles(facts) {
  return html("div", { class: "tiles" }, ...Object.entries(facts).map(([name, fact]) =>
    html("p", { class: "card" }, html("span", { class: "muted" }, name),
      html("strong", {}, fact))));
}

/**
 * @template Row
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 * @param {(row: Row) => string | undefined} [identify] tells a row from all others
 */
export function table(rows, columns, identify) {
  const head = columns.map(([title, , kind = ""]) =>
    html("th", { class: kind, scope: "col" }, html("span", {}, title)));
  const body = rows.map((row) => {
    const key = identify?.(row);
    return html("tr", key === undefined ? {} : { "data-key": key },
      ...columns.map(([title, cell, kind = ""]) => {
        const content = cell(row);
        const isBlank = content === NONE || (kind === "number count" && content === "0");
        const classes = isBlank ? `${kind} none` : kind;
        return html("td", { class: classes, "data-title": title }, content);
      }));
  });
  return html("div", { class: "table" },
    html("table", {}, html("thead", {}, html("tr", {}, ...head)), html("tbody", {}, ...body)));
}
