// format.js - numbers, sizes, times and names as people read them.

/** @typedef {number | null | undefined} Amount */

/** Stands for something that is not known or not set. */
export const NONE = "–";

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const ROUNDED = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
export const BYTE_UNITS = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, B: 1 };
export const TIME_UNITS = { d: 86400, h: 3600, min: 60, s: 1, ms: 1e-3, µs: 1e-6 };

/** @param {Amount} amount @param {Record<string, number>} units the largest first */
function scaled(amount, units) {
  if (amount == null) return NONE;
  const unit = Object.entries(units).find(([, size]) => amount >= size);
  return unit ? `${ROUNDED.format(amount / unit[1])} ${unit[0]}` : "0";
}

/** @param {Amount | bigint} amount */
export const count = (amount) => (amount == null ? NONE : WHOLE.format(amount));

/** @param {number} amount @param {string} noun in the singular */
export const several = (amount, noun) => `${count(amount)} ${noun}${amount === 1 ? "" : "s"}`;

/** @param {Amount} amount */
export const rate = (amount) => (amount && amount < 10 ? ROUNDED.format(amount) : count(amount));

/** @param {Amount} amount */
export const bytes = (amount) => scaled(amount, BYTE_UNITS);

/** @param {Amount} amount */
export const seconds = (amount) => scaled(amount, TIME_UNITS);

/**
 * An age or a time that is left, in its two largest units: 2 h 5 min.
 * @param {Amount} amount
 */
export function span(amount) {
  if (amount == null) return NONE;
  if (amount < 1) return "< 1 s";
  const [whole, units] = [Math.floor(amount), Object.entries(TIME_UNITS)];
  const place = units.findIndex(([, size]) => whole >= size);
  const [[unit, size], [smaller, smallerSize]] = units.slice(place);
  const rest = Math.floor(whole % size / smallerSize);
  return `${count(Math.floor(whole / size))} ${unit}${rest > 0 ? ` ${rest} ${smaller}` : ""}`;
}

/** @param {Amount} amount */
export const microseconds = (amount) => seconds(amount && amount / 1e6);

/** @param {string | null} text as the server writes dates: 2026-11-24T08:15:30.123Z */
export const date = (text) => (text ? `${text.slice(0, 10)} ${text.slice(11, 16)} UTC` : NONE);

/** @param {Date} moment */
export const second = (moment) => `${moment.toISOString().slice(0, 19).replace("T", " ")} UTC`;

/** @param {string | null} text a date of which only the hour is known */
export const hour = (text) => date(text).replace(/(\d\d):\d\d/, "$1:00–$1:59");

/**
 * Cuts a long text, but not within a surrogate pair.
 * @param {string} text @param {number} length
 */
export function clip(text, length) {
  return text.length <= length ? text : `${text.slice(0, length).replace(/[\ud800-\udbff]$/, "")}…`;
}

/**
 * Spells out the characters that are invisible or turn the text around, so that a name cannot pass
 * for another one.
 * @param {string} text
 */
export function visible(text) {
  const hidden = /[\p{Cc}\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/gu;
  return text.replace(hidden, (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
