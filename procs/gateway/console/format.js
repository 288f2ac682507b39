// format.js - numbers, sizes and times as people read them.

/** @typedef {number | null | undefined} Amount */

/** Stands for something that is not known or not set. */
export const NONE = "–";

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const ROUNDED = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const BYTE_UNITS = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, B: 1 };
const TIME_UNITS = { d: 86400, h: 3600, min: 60, s: 1, ms: 1e-3, µs: 1e-6 };

/** @param {Amount} amount @param {Record<string, number>} units the largest first */
function scaled(amount, units) {
  if (amount == null) return NONE;
  const unit = Object.entries(units).find(([, size]) => amount >= size);
  return unit ? `${ROUNDED.format(amount / unit[1])} ${unit[0]}` : "0";
}

/** @param {Amount | bigint} amount */
export const count = (amount) => (amount == null ? NONE : WHOLE.format(amount));

/** @param {number} amount */
export const rate = (amount) => (amount < 10 ? ROUNDED : WHOLE).format(amount);

/** @param {Amount} amount */
export const bytes = (amount) => scaled(amount, BYTE_UNITS);

/** @param {Amount} amount */
export const seconds = (amount) => scaled(amount, TIME_UNITS);

/** @param {Amount} amount */
export const microseconds = (amount) => seconds(amount && amount / 1e6);

/** @param {string | null} text as the server writes dates: 2026-11-24T08:15:30.123Z */
export const date = (text) => (text ? `${text.slice(0, 10)} ${text.slice(11, 16)} UTC` : NONE);

/** @param {string | null} text a date of which only the hour is known */
export const hour = (text) => date(text).replace(/(\d\d):\d\d/, "$1:00–$1:59");

/**
 * Cuts a long text, but not within a surrogate pair.
 * @param {string} text @param {number} length
 */
export function clip(text, length) {
  return text.length <= length ? text : `${text.slice(0, length).replace(/[\ud800-\udbff]$/, "")}…`;
}
