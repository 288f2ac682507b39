// job_cells.js - the name, the value and the error of a job, as tables and dialogs show them.

import { explain } from "./client.js";
import { preview } from "./content.js";
import { show } from "./dialog.js";
import { button, code, html, muted, table } from "./dom.js";
import * as format from "./format.js";
import { jsonFault } from "./json.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {Partial<import("./jobs.js").Job>} Job */

const ERROR_CHARACTERS = 120;
const NAMING_MEMBERS = ["task", "topic"];
const FIRST_MEMBER = /^\{"\w+": ?"([^"]*)",/;
const STEP_LINE = /\nIn step '(.*)'$/m;
const NAME_CHARACTERS = 120;
const KEY_CHARACTERS = 40;
const PARSED_CHARACTERS = 64 * 1024;
const DIALOG_CHARACTERS = 1000; // of the value of a single job
const DIALOG_LOADS = 5; // of values that were too large for their list

/**
 * A name in a row of jobs, which a long one would make many lines high.
 * @param {string} name
 */
export const shortName = (name) => format.clip(name, KEY_CHARACTERS);

/** @param {Job} job @returns {Record<string, any>} empty unless its value is a JSON object */
export function membersOf({ value = "", encoding }) {
  const mayBeObject = !encoding && value.length <= PARSED_CHARACTERS && /^\s*\{/.test(value);
  return mayBeObject && !jsonFault(value) ? JSON.parse(value) : {};
}

/**
 * Returns what a job is about: frameworks put that into a member of a JSON value.
 * @param {Record<string, any>} members
 */
export function nameOf(members) {
  const name = NAMING_MEMBERS.map((member) => members[member])
    .find((found) => found && typeof found === "string");
  return name && format.clip(name, NAME_CHARACTERS);
}

/**
 * The libraries name the step whose error has ended an attempt.
 * @param {string} [error]
 */
export const stepOf = (error = "") => STEP_LINE.exec(error)?.[1];

/** @param {string} error */
export const wholeError = (error) => html("pre", { class: "error" }, error);

/**
 * A library's error begins with its message, which frames and causes follow. A command's stderr
 * ends with it. So the first line always stays, and the last one unless it belongs to a stack. Go
 * indents only every second line of that, and may be cut off in between.
 * @param {string} error
 */
function summaryOf(error) {
  const [first, ...others] = error.trim().split(/\r?\n/);
  const step = stepOf(error);
  const endsWithStack = others.some((line) => line.startsWith("Caused by: ")) ||
    /^[ \t]/.test(others.at(-1) ?? "") || /^\t.*\.go:\d+$/.test(others.at(-2) ?? "");
  const lines = step ? [`In step '${shortName(step)}': ${first}`]
    : [first, ...(endsWithStack ? [] : others.slice(-1))];
  return lines.map((line) => format.visible(format.clip(line, ERROR_CHARACTERS))).join(" … ");
}

/**
 * @param {Context} context @param {Job} job
 * @param {string} [subject] what has failed, if it is not the job
 */
export function errorCell(context, { job, error }, subject = job) {
  if (!error) return format.NONE;
  const open = () => show(context, `Error of ${subject}`, [wholeError(error)]);
  const made = button(summaryOf(error), open, "key error");
  made.title = error;
  return made;
}

/**
 * The name of a job if it has one, and its value without a beginning that would repeat the name.
 * For a task of Celery, its arguments stand for the value.
 * @param {Job} job @param {number} [characters]
 */
export function valueCell(job, characters) {
  const members = membersOf(job);
  const name = nameOf(members);
  if (!name) return preview(job, characters);
  const { argsrepr, kwargsrepr } = members.headers ?? {};
  const parts = [argsrepr, kwargsrepr].filter((part) => typeof part === "string" && part !== "{}");
  const value = parts.join(" ") ||
    job.value?.replace(FIRST_MEMBER, (whole, text) => (text === name ? "…" : whole));
  return html("span", {}, html("strong", { class: "name" }, code(name)), " ",
    preview({ value }, characters));
}

/**
 * Shows in a dialog which jobs it concerns, because nobody recognizes a job by its id.
 * @param {Context} context @param {string} key @param {Job[]} jobs
 */
export function jobsTable({ client }, key, jobs) {
  const characters = jobs.length === 1 ? DIALOG_CHARACTERS : undefined;
  const loaded = jobs.filter(({ value }) => value === undefined).slice(0, DIALOG_LOADS);

  /** @param {Job} job */
  function value(job) {
    if (!loaded.includes(job)) return valueCell(job, characters);
    const loading = muted("Loading…");
    client.get("/queue/items", { key, job: job.job })
      .then(({ data: [found] }) => (found ? valueCell(found, characters) : muted("has left")))
      .catch((error) => muted(explain(error)))
      .then((cell) => loading.replaceWith(cell));
    return loading;
  }

  /** @type {import("./dom.js").Column<Job>[]} */
  const columns = [["Value", value]];
  if (jobs.some(({ order_key }) => order_key)) {
    columns.push(["Order key",
      ({ order_key }) => (order_key ? code(shortName(order_key)) : format.NONE), "label"]);
  }
  return table(jobs, columns);
}
