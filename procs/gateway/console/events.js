// events.js - the view of retained and new events. Memory and drawing are bounded at any rate.

import { withEncoding } from "./content.js";
import { show } from "./dialog.js";
import {
  badge, button, code, empty, html, muted, notice, paragraph, say, table, update,
} from "./dom.js";
import { input, searchForm, select } from "./fields.js";
import * as format from "./format.js";
import { indented } from "./json.js";
import { address, go } from "./route.js";
import { Stream } from "./stream.js";
import { Heading, repeat } from "./view.js";

/**
 * An event, or a gap if it has no topic.
 * @typedef {{topic: string, data: string, encoding?: string, index: number, time: string,
 *   id?: string}} Row
 */

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./stream.js").State} State */

const KEPT_ROWS = 200;
const KEPT_CHARACTERS = 16384;
const LISTED_CHARACTERS = 200;
const DRAW_MS = 250;
const BEGINNINGS = { "": "All retained", new: "Only new" };
const DATA_FIELD = ',"data":';
const ENCODING_FIELD = ',"encoding":"base64"';

/** @type {Record<State, "info" | "good" | "bad">} */
const STATE_KINDS = {
  connecting: "info", live: "good", reconnecting: "bad", refused: "bad", paused: "info",
};

/** @param {Context} context @param {Row} row */
function showEvent(context, { topic, data, encoding, index, time }) {
  show(context, "Event", [
    paragraph(code(topic)),
    html("pre", { tabindex: "0" }, indented(data) ?? data),
    muted(`Index ${index}, ${time} UTC${encoding ? `, in ${encoding}` : ""}`),
  ]);
}

/** @param {Context} context @returns {import("./dom.js").Column<Row>[]} */
const columns = (context) => [
  ["Topic", (row) => (row.topic
    ? button(format.visible(row.topic), () => showEvent(context, row), "key")
    : badge("gap", "bad"))],
  ["Data", ({ data, encoding }) => withEncoding(format.clip(data, LISTED_CHARACTERS), encoding),
    "wide"],
  ["Time (UTC)", ({ time }) => time, "number"],
  ["Index", ({ index }) => String(index), "number"],
];

/** @param {string} frame @returns {Row} */
function rowOf(frame) {
  if (frame.startsWith('{"gap"')) {
    const { gap: { from, to }, rewound } = JSON.parse(frame);
    const data = rewound
      ? `The cluster was set up again. Its events up to index ${to} are not shown.`
      : `The node no longer retains the events of the indexes ${from} to ${to}.`;
    return { topic: "", data, index: to, time: format.NONE };
  }
  // The data is cut out as text, because JSON.parse would round its numbers.
  const start = frame.indexOf(DATA_FIELD);
  let end = frame.lastIndexOf(',"index":');
  if (frame.endsWith(ENCODING_FIELD, end)) end -= ENCODING_FIELD.length;
  const envelope = JSON.parse(frame.slice(0, start) + frame.slice(end));
  const data = format.clip(frame.slice(start + DATA_FIELD.length, end), KEPT_CHARACTERS);
  const time = envelope.emitted_at.slice(0, -1).replace("T", " ");
  // A slice keeps the whole string alive that it was cut from. A copy does not.
  return { ...envelope, data: structuredClone(data), time };
}

/** The latest events of one subscription. It listens to a Stream. */
class Latest {
  /** @type {Row[]} the newest first */
  rows = [];
  received = 0;
  /** @type {State} */
  state = "connecting";
  problem = "";
  isDrawn = false;
  #frames = 0;

  /** @param {string} frame */
  onFrame(frame) {
    const row = { ...rowOf(frame), id: String(this.#frames++) };
    if (row.topic) this.received++;
    if (this.rows.unshift(row) > KEPT_ROWS) this.rows.pop();
    this.isDrawn = false;
  }

  /** @param {State} state */
  onState(state, problem = "") {
    this.state = state;
    this.problem = problem;
    this.isDrawn = false;
  }
}

/** @param {Context} context */
export function eventsView(context) {
  const { client, who, params, signal } = context;
  const topic = input(params.topic ?? `${who.prefix}*`);
  const beginning = select(BEGINNINGS, params.show);
  const state = html("span", { role: "status" });
  const total = muted();
  const problem = notice();
  const rows = html("div", { class: "card needs-leader" });
  const toggle = button("Pause", () => (stream.isPaused ? stream.resume() : stream.pause()));
  const latest = new Latest();
  const position = beginning.value === "new" ? undefined : "0";
  /** @type {Stream} */
  const stream = new Stream(client, params.topic || topic.value, latest, position);
  let resumesWhenShown = false;

  function followVisibility() {
    if (document.hidden) {
      resumesWhenShown = !stream.isPaused;
      stream.pause();
    } else if (resumesWhenShown) stream.resume();
  }

  function draw() {
    if (latest.isDrawn) return;
    latest.isDrawn = true;
    const shown = latest.received > KEPT_ROWS ? `, the last ${KEPT_ROWS} are shown` : "";
    update(state, badge(latest.state, STATE_KINDS[latest.state]));
    say(total, `${format.count(latest.received)} received${shown}`);
    say(toggle, stream.isPaused ? "Resume" : "Pause");
    say(problem, latest.problem);
    update(rows, latest.rows.length > 0
      ? table(latest.rows, columns(context), ({ id }) => id)
      : empty("No events yet. They appear here as they are published."));
  }

  stream.resume();
  signal.addEventListener("abort", () => stream.pause());
  document.addEventListener("visibilitychange", followVisibility, { signal });
  repeat(signal, DRAW_MS, draw);
  const heading = new Heading("Events");
  heading.offer(toggle);
  const subscribe = () => go(address("events", { topic: topic.value, show: beginning.value }));
  const form = searchForm({ Topic: topic, Show: beginning }, "Subscribe", subscribe);
  return [heading.element, form, paragraph(state, " ", total), problem, rows];
}
