// events.js - the view of events as they come. Memory and drawing are bounded at any rate.

import { badge, button, code, empty, html, notice, say, searchForm, table, update } from "./dom.js";
import * as format from "./format.js";
import { Stream } from "./stream.js";
import { withEncoding } from "./value.js";
import { repeat } from "./view.js";

/**
 * An event, or a gap if it has no topic.
 * @typedef {{topic: string, data: string, encoding?: string, index: number, time: string}} Row
 */

/** @typedef {import("./stream.js").State} State */

const KEPT_ROWS = 200;
const KEPT_CHARACTERS = 500;
const DRAW_MS = 250;
const DATA_FIELD = ',"data":';
const ENCODING_FIELD = ',"encoding":"base64"';

/** @type {Record<State, "info" | "good" | "bad">} */
const STATE_KINDS = {
  connecting: "info", live: "good", reconnecting: "bad", refused: "bad", paused: "info",
};

/** @type {import("./dom.js").Column<Row>[]} */
const COLUMNS = [
  ["Topic", ({ topic }) => (topic ? code(topic) : badge("gap", "bad"))],
  ["Data", ({ data, encoding }) => withEncoding(data, encoding), "wide"],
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
  // A slice keeps the whole string alive that it was cut from. A copy does not.
  return { ...envelope, data: structuredClone(data), time: envelope.emitted_at.slice(11, -1) };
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

  /** @param {string} frame */
  onFrame(frame) {
    const row = rowOf(frame);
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

/** @param {import("./view.js").Context} context */
export function eventsView({ client, who, signal }) {
  const everything = `${who.prefix}*`;
  const state = html("span", { role: "status" });
  const total = html("span", { class: "muted" });
  const problem = notice();
  const rows = html("div", { class: "card" });
  const toggle = button("Pause", () => (stream.isPaused ? stream.resume() : stream.pause()));
  /** @type {Latest} */
  let latest;
  /** @type {Stream} */
  let stream;
  let resumesWhenShown = false;

  /** @param {string} topic */
  function subscribe(topic) {
    stream?.pause();
    latest = new Latest();
    stream = new Stream(client, topic || everything, latest);
    stream.resume();
  }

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
      ? table(latest.rows, COLUMNS)
      : empty("No events yet. They appear here as they are published."));
  }

  subscribe(everything);
  signal.addEventListener("abort", () => stream.pause());
  document.addEventListener("visibilitychange", followVisibility, { signal });
  repeat(signal, DRAW_MS, draw);
  const status = html("div", { class: "bar" }, html("p", {}, state, " ", total), toggle);
  return [searchForm("Topic", everything, "Subscribe", subscribe), status, problem, rows];
}
