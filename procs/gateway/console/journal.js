// journal.js - the steps, their failures and the signals of a job, and how to send it a signal.

import { contentOf, viewer } from "./content.js";
import { ask, show } from "./dialog.js";
import { badge, button, code, hint, html, muted, paragraph, table, update } from "./dom.js";
import { field, input, VERBATIM } from "./fields.js";
import * as format from "./format.js";
import { errorCell, jobsTable, stepOf } from "./job_cells.js";
import { jsonFault } from "./json.js";
import { PAGE_ROWS } from "./list.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./jobs.js").Job} Job */

/**
 * An entry as the server has it. Its value is a text of JSON, which a run keeps only of errors.
 * @typedef {{step?: string, signal?: string, unique?: string, value?: string, start?: boolean,
 *   unread?: boolean}} Stored
 */

/**
 * The libraries store their sleeps, waits and timeouts as steps. A wait and its timeout have a
 * `number`, which counts the waits for that signal. A sleep and a wait have an `end`.
 * The `value` of a failure is a step's error. A failure with a `number` was only that try. An entry
 * of the kind "error" is not stored: its step has ended the job's last attempt.
 * @typedef {{kind: keyof typeof BADGES, name: string, value?: string, unique?: string,
 *   number?: number, end?: Date, isMessage?: boolean, unread?: boolean}} Entry
 */

const SKIP = "#skip";
const CANCEL = "#cancel";
const VALUE_CHARACTERS = 120;
const LAST_END_MS = Date.UTC(9999, 0);

const BADGES = /** @type {const} */ ({
  step: "good", failure: "bad", error: "bad", signal: "info", sleep: "info", wait: "info",
  call: "info", timeout: "warn", cancelled: "warn",
});

/**
 * The libraries store an error as a JSON string, or for a call as the `text` of an object.
 * @param {string} value @returns {string}
 */
function errorOf(value = "") {
  const error = jsonFault(value) ? undefined : JSON.parse(value);
  return [error, error?.text].find((text) => typeof text === "string") ?? value;
}

/** @param {Stored} stored @returns {Entry} */
function parse({ step = "", signal, unique, value, start, unread }) {
  if (signal !== undefined) {
    return { kind: "signal", name: signal, unique, value, isMessage: start, unread };
  }
  const [, word, subject] = /^#(failed|sleep|call|cancelled) (.*)$/s.exec(step) ?? [];
  if (word === "failed") return { kind: "failure", name: subject, value: errorOf(value) };
  if (word === "call") return { kind: word, name: subject, value };
  if (word === "cancelled") return { kind: word, name: parse({ step: subject }).name };
  const [, kind, digits, name] = /^#(wait|timeout|try) (\d+) (.*)$/s.exec(step) ?? [];
  const number = Number(digits);
  if (kind === "try") return { kind: "failure", name, number, value: errorOf(value) };
  if (kind === "timeout") return { kind, name, number };
  if (value === undefined || /^\d+$/.test(value)) {
    const end = value ? new Date(Math.min(Number(value), LAST_END_MS)) : undefined;
    if (kind === "wait") return { kind, name, number, end };
    if (word === "sleep") return { kind: word, name: subject, end };
  }
  return { kind: "step", name: step, value };
}

/**
 * Counts the steps that have failed for good, after which the handler has continued.
 * @param {Stored[]} journal
 */
export const failedSteps = (journal = []) =>
  journal.filter(({ step }) => step?.startsWith("#failed ")).length;

/**
 * Returns the last sleep or wait, unless it has ended. Each wait for a signal takes either one such
 * signal or a timeout.
 * @param {Entry[]} entries
 */
function openPause(entries) {
  /** @type {Entry | undefined} */
  let pause;
  for (const entry of entries) {
    if (entry.end) pause = entry;
    else if (entry.kind === "cancelled") pause = undefined;
    else if (entry.kind === "signal" && [SKIP, CANCEL].includes(entry.name)) pause = undefined;
  }
  if (!pause?.end || pause.end.getTime() <= Date.now()) return undefined;
  const { name: awaited, number = Infinity } = pause;
  const answers = entries.filter(({ kind, name }) =>
    name === awaited && (kind === "signal" || kind === "timeout"));
  return answers.length < number ? pause : undefined;
}

/** @param {Date} end */
const until = (end) => ["until ", html("time", {}, format.second(end))];

/** @param {Entry} entry */
function badgeOf({ kind, number, isMessage, unread }) {
  const failure = number === undefined ? "failed for good" : `try ${number} failed`;
  const label = { failure, error: "failed" }[String(kind)] ?? (isMessage ? "message" : kind);
  return unread ? badge(`unread ${label}`, "warn") : badge(label, BADGES[kind]);
}

/** @param {Context} context @param {Entry} entry */
function valueCell(context, { kind, name, value, end }) {
  if (end) return html("span", {}, ...until(end));
  if (value === undefined) return format.NONE;
  if (BADGES[kind] === "bad") return errorCell(context, { error: value }, "a step");
  if (value.length <= VALUE_CHARACTERS) return code(value);
  const open = () => show(context, kind === "step" ? "Result of a step" : "Data of a signal", [
    paragraph(code(name)), viewer("Value", `${kind}.json`, contentOf({ value }), context.signal),
  ]);
  return button(format.visible(format.clip(value, VALUE_CHARACTERS)), open, "key");
}

/**
 * A word is never taken for a text, because “no” would then count as an approval.
 * @param {string} data which is not JSON
 */
const adviceFor = (data) => (/^["[{]/.test(data) ? undefined
  : `Write true or false, or a text in quotes: ${JSON.stringify(format.clip(data, 40))}.`);

/** The journal of the job on a page. It may have 40 MiB, so it is loaded only after a change. */
export class Journal {
  #context;
  #key;
  #id;
  #bytes = 0;
  /** @type {Entry[]} */
  #entries = [];
  /** @type {Entry[]} */
  #errors = [];
  #showsAll = false;
  #card = html("section", { "class": "card", "data-key": "journal" });

  /** @param {Context} context @param {string} key @param {string} id */
  constructor(context, key, id) {
    this.#context = context;
    this.#key = key;
    this.#id = id;
  }

  /** @param {Job} job as it was just listed */
  async follow({ journal_bytes = 0, from, error }) {
    const isChanged = journal_bytes !== this.#bytes;
    if (isChanged) {
      const job = await this.#load(true);
      if (!job) return; // It has just left.
      this.#bytes = job.journal_bytes ?? 0;
      this.#entries = job.journal?.map(parse) ?? [];
    }
    const before = this.#errors[0]?.value;
    this.#noteError(from && error);
    if (isChanged || this.#errors[0]?.value !== before) this.#drawCard();
  }

  /** @param {{journal?: Stored[], error?: string}} run the last one of a job that has left */
  recall({ journal = [], error }) {
    this.#bytes = 0;
    this.#entries = journal.map(parse);
    this.#noteError(error);
    this.#drawCard();
  }

  /** Its card, unless it is empty. */
  get cards() {
    return this.#entries.length + this.#errors.length > 0 ? [this.#card] : [];
  }

  /**
   * Returns what the job sleeps or waits for, if it does.
   * @param {Job} job
   */
  pauseOf({ state }) {
    return state === "delayed" ? openPause(this.#entries) : undefined;
  }

  /** @param {Job} job */
  notes(job) {
    const { kind, name = "", end } = this.pauseOf(job) ?? {};
    if (!end) return [];
    return [kind === "wait"
      ? hint("This job waits for the signal ", code(name), " ", ...until(end), ".")
      : hint("This job sleeps in ", code(name), " ", ...until(end), ".")];
  }

  /** @param {Job} job with its value */
  sendSignal(job) {
    const pause = this.pauseOf(job);
    const seenBytes = this.#bytes;
    const name = input(pause?.kind === "sleep" ? SKIP : pause?.name, { required: "" });
    const data = html("textarea", { rows: "3", class: "short", required: "", ...VERBATIM });
    data.autofocus = name.value !== "";
    ask(this.#context, {
      title: "Send a signal to this job?",
      body: [
        ...this.notes(job),
        paragraph("This adds a signal to the journal of ", code(this.#id), " of ", code(this.#key),
          ". It cannot be undone."),
        jobsTable(this.#context, this.#key, [job]),
        field("Signal", name, pause && `${SKIP} ends the ${pause.kind} as if its time had passed.`),
        field("Data", data, 'JSON, such as true, "yes" or {"by": "ada"}.'),
      ],
      verb: "Send",
      run: async ({ write }) => {
        const fault = jsonFault(data.value);
        if (fault) throw new Error(`“Data” must be JSON. ${adviceFor(data.value.trim()) ?? fault}`);
        // If somebody else has answered this wait, the signal would answer the next one.
        if (pause && ((await this.#load(false))?.journal_bytes ?? 0) !== seenBytes) {
          throw new Error("The job's journal has changed since you opened this form. Close it, " +
            "and check whether the job still needs the signal.");
        }
        await write("/queue/signal",
          { key: this.#key, job: this.#id, signal: name.value, value: data.value.trim() });
        return "Sent.";
      },
    });
  }

  /** @param {boolean} journal @returns {Promise<Job | undefined>} */
  async #load(journal) {
    const query = { key: this.#key, job: this.#id, values: false, journal };
    return (await this.#context.client.get("/queue/items", query)).data[0];
  }

  /** @param {string} [error] of a dead letter */
  #noteError(error) {
    const name = stepOf(error);
    this.#errors = name ? [{ kind: "error", name, value: error }] : [];
  }

  #drawCard() {
    const all = [...this.#entries, ...this.#errors];
    const first = this.#showsAll ? 0 : Math.max(all.length - PAGE_ROWS, 0);
    const rows = all.map((entry, place) => ({ ...entry, place })).slice(first);
    /** @type {import("./dom.js").Column<Entry>[]} */
    const columns = [
      ["Name", ({ name }) => code(name), "label"],
      ["Entry", badgeOf],
      ["Value", (entry) => valueCell(this.#context, entry), "wide"],
    ];
    if (rows.some(({ unique }) => unique)) {
      columns.push(["Unique name", ({ unique }) => (unique ? code(unique) : format.NONE), "label"]);
    }
    const showAll = () => {
      this.#showsAll = true;
      this.#drawCard();
    };
    const more = button(`Show all ${format.count(all.length)} entries`, showAll);
    const extent = this.#bytes ? format.bytes(this.#bytes) : "The newest entries, without results";
    update(this.#card,
      html("div", { class: "bar" }, html("h2", {}, "Journal"), muted(extent),
        ...(first > 0 ? [more] : [])),
      table(rows, columns, ({ place }) => String(place)));
  }
}
