// stream.js - follows /events/stream, and resumes where it was when the connection breaks.
//
// It uses fetch, because an EventSource could send the token only in its address.

import { explain, isFinal } from "./client.js";
import { sleep } from "./view.js";

/** @typedef {"connecting" | "live" | "reconnecting" | "refused" | "paused"} State */

/**
 * @typedef {object} Listener
 * @property {(text: string) => void} onFrame gets an event or a gap, as the server wrote it
 * @property {(state: State, problem?: string) => void} onState
 */

const PING_SECONDS = 5;
const SILENCE_MS = 12000; // two pings are missing

// In place of 429 and 503 a page gets an empty stream, which does not include the reason.
const NOT_ACCEPTED = "The node accepts no subscriber now. A limit of subscribers or requests is " +
  "reached (see Usage), or the node is not ready.";

/**
 * Calls back with each complete block of Server-Sent Events, until the stream ends.
 * @param {Response} response
 * @param {(fields: Record<string, string>) => void} onBlock
 */
async function readBlocks({ body }, onBlock) {
  if (!body) return;
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  /** @type {Record<string, string>} */
  let fields = {};
  let rest = "";
  for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
    const lines = piece.value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const colon = line.indexOf(": ");
      if (colon > 0) fields[line.slice(0, colon)] = line.slice(colon + 2);
      if (line !== "") continue;
      onBlock(fields);
      fields = {};
    }
  }
}

export class Stream {
  #client;
  #topic;
  #listener;
  #retryMs = 1000;
  #position;
  /** @type {AbortController | null} that of the current request; null while paused */
  #control = null;

  /**
   * @param {import("./client.js").Client} client @param {string} topic @param {Listener} listener
   * @param {string} [position] after which the events begin; without it, they begin now
   */
  constructor(client, topic, listener, position) {
    this.#client = client;
    this.#topic = topic;
    this.#listener = listener;
    this.#position = position;
  }

  get isPaused() {
    return this.#control === null;
  }

  pause() {
    this.#control?.abort();
    this.#control = null;
    this.#listener.onState("paused");
  }

  async resume() {
    this.#listener.onState("connecting");
    let control;
    do {
      control = this.#control = new AbortController();
      const error = await this.#read(control).catch((thrown) => thrown);
      if (control !== this.#control) return;
      if (isFinal(error)) return this.#listener.onState("refused", explain(error));
      this.#listener.onState("reconnecting", error ? explain(error) : "");
      await sleep(this.#retryMs);
    } while (control === this.#control);
  }

  /** @param {AbortController} control */
  async #read({ signal }) {
    let isAccepted = false;
    /** @param {Record<string, string>} fields */
    const onBlock = ({ id, data, retry }) => {
      if (signal.aborted) return;
      if (retry) this.#retryMs = Number(retry);
      if (data) this.#listener.onFrame(data);
      if (!id) return;
      isAccepted = true;
      this.#position = id;
      this.#listener.onState("live");
    };
    const query = { topic: this.#topic, after: this.#position, rewind: "true", ping: PING_SECONDS };
    const options = { query, signal, silenceMs: SILENCE_MS };
    await this.#client.send("/events/stream", (response) => readBlocks(response, onBlock), options);
    if (!isAccepted) throw new Error(NOT_ACCEPTED);
  }
}
