// fields.js - the fields of forms, and the amounts that people type into them.

import { html } from "./dom.js";
import { BYTE_UNITS, TIME_UNITS } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */

/** Keys and values are not prose, and a spelling checker may send them to another host. */
export const VERBATIM = { autocapitalize: "off", autocomplete: "off", spellcheck: "false" };

let fields = 0;

/** @param {string} value @param {Record<string, string>} attributes */
export const input = (value = "", attributes = {}) =>
  html("input", { value, ...VERBATIM, ...attributes });

/** @param {HTMLInputElement | HTMLTextAreaElement} control */
export const isChanged = ({ value, defaultValue }) => value !== defaultValue;

/** @param {Record<string, string>} labels by their values @param {string} [chosen] */
export function select(labels, chosen) {
  return html("select", {}, ...Object.entries(labels).map(([value, label]) =>
    html("option", { value, ...(value === chosen && { selected: "" }) }, label)));
}

/** @param {Record<string, string>} attributes */
export const checkbox = (attributes = {}) => html("input", { type: "checkbox", ...attributes });

/**
 * A checkbox with its label.
 * @param {HTMLInputElement} box @param {Child[]} label
 */
export const option = (box, ...label) => html("label", { class: "option" }, box, ...label);

/** @param {string} label @param {HTMLElement} control @param {string} [help] */
export function field(label, control, help) {
  control.id ||= `field-${++fields}`;
  const made = html("div", { class: "field" }, html("label", { for: control.id }, label), control);
  if (help) {
    control.setAttribute("aria-describedby", `${control.id}-help`);
    made.append(html("p", { id: `${control.id}-help`, class: "help" }, help));
  }
  return made;
}

/**
 * A line of fields that choose what a view shows. A choice in a list counts at once.
 * @param {Record<string, HTMLElement>} controls by their labels
 * @param {string} verb on the button
 * @param {() => void} action
 */
export function searchForm(controls, verb, action) {
  const form = html("form", { class: "search", role: "search" });
  for (const [label, control] of Object.entries(controls)) {
    control.id = `search-${form.childElementCount}`;
    if (control instanceof HTMLSelectElement) control.addEventListener("change", action);
    form.append(field(label, control));
  }
  form.append(html("button", { id: "search" }, verb));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    action();
  });
  return form;
}

/**
 * Returns the amount in a field, or undefined if it is empty. Throws if it has anything else.
 * @param {HTMLInputElement} control @param {Record<string, number>} units @param {string} example
 */
function amountIn(control, units, example) {
  const text = control.value.trim();
  if (text === "") return undefined;
  if (text === "0") return 0;
  const [, digits, unit] = /^(\d+(?:\.\d+)?) ?(\S*)$/.exec(text) ?? [];
  const size = new Map(Object.entries(units)).get(unit);
  if (size !== undefined) return Number(digits) * size;
  control.focus();
  throw new Error(`“${control.labels?.[0].textContent}” must be ${example}.`);
}

/**
 * A time needs its unit, because 7 may mean days.
 * @param {HTMLInputElement} control
 */
export const secondsIn = (control) => amountIn(control, { ...TIME_UNITS, m: 60 },
  "a time with a unit, such as 90s, 10m, 2h or 30d");

/**
 * For a time that usually has days. Here “m” may mean months, and too short a time deletes data.
 * @param {HTMLInputElement} control
 */
export const retentionIn = (control) =>
  amountIn(control, TIME_UNITS, "a time with a unit, such as 30min, 12h or 7d");

/** @param {HTMLInputElement} control */
export function bytesIn(control) {
  const bytes = amountIn(control, { ...BYTE_UNITS, "": 1 },
    "a size such as 500, 64KiB, 10MiB or 2GiB");
  return bytes && Math.round(bytes);
}

/** @param {HTMLInputElement} control */
export const countIn = (control) => amountIn(control, { "": 1 }, "a number");

/**
 * Returns an amount without rounding, as a field takes it: in the largest unit that divides it.
 * @param {number | null | undefined} amount @param {Record<string, number>} units
 */
export function typed(amount, units = {}) {
  const unit = Object.entries(units).find(([, size]) => size === 1 || (amount ?? 0) % size === 0);
  return amount && unit ? `${amount / unit[1]}${unit[0]}` : String(amount ?? "");
}
