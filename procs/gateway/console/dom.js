// dom.js - builds elements. Strings always become text, so stored data can never become markup.

/** @typedef {Node | string} Child */

/**
 * @template Row
 * @typedef {[title: string, cell: (row: Row) => Child, kind?: "number" | "wide"]} Column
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

/**
 * Gives an element these children, but keeps the nodes that did not change, and with them the focus
 * and the selection. So buttons that are equal must do the same.
 * @param {Node} parent
 * @param {Node[]} children
 */
export function update(parent, ...children) {
  const before = [...parent.childNodes];
  children.forEach((child, place) => {
    const old = before[place];
    if (!old) parent.appendChild(child);
    else if (old.isEqualNode(child)) return;
    else if (old.nodeName === "BUTTON" || !old.cloneNode().isEqualNode(child.cloneNode())) {
      old.replaceWith(child);
    } else update(old, ...child.childNodes);
  });
  for (const old of before.slice(children.length)) old.remove();
}

/**
 * Sets a text. Screen readers repeat an alert only if it has changed.
 * @param {Node} element @param {string} text
 */
export function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** @param {string} label @param {() => void} action @param {string} kind */
export function button(label, action, kind = "") {
  const made = html("button", { type: "button", class: kind }, label);
  made.addEventListener("click", action);
  return made;
}

/** @param {string} text */
export const code = (text) => html("code", {}, text);

/** @param {string} text */
export const empty = (text) => html("p", { class: "empty" }, text);

/** @param {string} text @param {"info" | "good" | "bad"} kind */
export const badge = (text, kind) => html("span", { class: `badge ${kind}` }, text);

/** The place for an error. It is invisible while it has no text. */
export const notice = (text = "") => html("p", { class: "notice", role: "alert" }, text);

/** @param {string} title @param {Child[]} content */
export function card(title, ...content) {
  return html("section", { class: "card" }, html("h2", {}, title), ...content);
}

/** @param {Record<string, string>} facts by their names */
export function tiles(facts) {
  return html("div", { class: "tiles" }, ...Object.entries(facts).map(([name, fact]) =>
    html("p", { class: "card" }, html("span", { class: "muted" }, name),
      html("strong", {}, fact))));
}

/**
 * @template Row
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 */
export function table(rows, columns) {
  const head = columns.map(([title, , kind = ""]) => html("th", { class: kind }, title));
  const body = rows.map((row) => html("tr", {}, ...columns.map(([title, cell, kind = ""]) =>
    html("td", { class: kind, "data-title": title }, cell(row)))));
  return html("div", { class: "table" },
    html("table", {}, html("thead", {}, html("tr", {}, ...head)), html("tbody", {}, ...body)));
}

/**
 * A form with one field and one button.
 * @param {string} label
 * @param {string} value the field's first text
 * @param {string} verb on the button
 * @param {(text: string) => void} action
 */
export function searchForm(label, value, verb, action) {
  const field = html("input", { value, autocapitalize: "off", spellcheck: "false" });
  const form = html("form", { class: "bar", role: "search" },
    html("label", {}, label, field), html("button", { class: "primary" }, verb));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    action(field.value);
  });
  return form;
}
