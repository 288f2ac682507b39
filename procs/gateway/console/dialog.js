// dialog.js - dialogs, through which all writes go. They are outside the view, so that no refresh
// touches what the user types.

import { explain, Unanswered } from "./client.js";
import { button, buttons, html, notice, say } from "./dom.js";
import { refresh } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./dom.js").Child} Child */

/**
 * @typedef {object} Tools
 * @property {import("./client.js").Write} write
 * @property {AbortSignal} signal ends when the user cancels
 * @property {(text: string) => void} progress shows how far a long action is
 */

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {Child[]} body what it will do, and its fields
 * @property {string} verb on the button that does it
 * @property {string} [refusal] on the other button, where “Cancel” would be ambiguous
 * @property {boolean} [destroys]
 * @property {(tools: Tools) => Promise<string>} run returns a sentence about what it has done
 */

const UNKNOWN_OUTCOME = " The change may have been made.";
const SIGNED_OUT = "You are signed out. Copy what you want to keep, close this, and sign in again.";

class Dialog {
  #control = new AbortController();
  #element = html("dialog");
  /** Ends when it closes. */
  signal = this.#control.signal;
  problem = notice();
  /** What closing would lose, for the first Escape. With it, a dialog outlasts view and token. */
  warning = "";
  /** An action that runs outlasts the view, too. */
  isBusy = false;

  /** @param {Context} context @param {string} title @param {Child[]} body @param {Child} foot */
  constructor(context, title, body, foot) {
    const { signal } = this;
    const footer = html("footer", { class: "stack" }, this.problem, foot);
    this.form = html("form", { class: "stack" }, html("h2", {}, title), ...body, footer);
    this.#element.setAttribute("aria-label", title);
    this.#element.append(this.form);
    this.#element.addEventListener("close", () => this.close());
    this.#element.addEventListener("cancel", (event) => {
      if (!this.warning) return;
      event.preventDefault();
      say(this.problem, `${this.warning} Press Escape again to close it.`);
      this.warning = "";
    });
    addEventListener("beforeunload", (event) => this.warning && event.preventDefault(), { signal });
    context.signal.addEventListener("abort", () => {
      if (!this.warning && !this.isBusy) this.close();
    }, { signal });
    context.signedIn.addEventListener("abort", () => {
      if (this.warning) say(this.problem, SIGNED_OUT);
      else this.close();
    }, { signal });
  }

  open() {
    if (this.signal.aborted || this.#element.open) return;
    document.body.append(this.#element);
    this.#element.showModal();
  }

  close() {
    this.#element.close();
    this.#element.remove();
    this.#control.abort();
  }
}

/**
 * Shows something until the user closes it.
 * @param {Context} context @param {string} title @param {Child[]} body
 * @param {string} [warning] what closing it loses
 */
export function show(context, title, body, warning = "") {
  const foot = buttons(button("Close", () => dialog.close()));
  /** @type {Dialog} */
  const dialog = new Dialog(context, title, body, foot);
  dialog.warning = warning;
  dialog.open();
}

/**
 * Returns the dialog of an action, not yet open, and the function that runs the action.
 * @param {Context} context @param {Action} action @param {() => void} [onDone]
 */
function prepare(context, { title, body, verb, refusal = "Cancel", destroys, run }, onDone) {
  const status = html("span", { class: "muted", role: "status" });
  const cancel = button(refusal, () => dialog.close());
  const confirm = html("button", { class: destroys ? "primary danger" : "primary" }, verb);
  /** @type {Dialog} */
  const dialog = new Dialog(context, title, body, buttons(status, cancel, confirm));
  const { signal } = dialog;
  const write = context.client.writer(signal);
  cancel.autofocus = destroys === true;

  async function start() {
    if (dialog.isBusy) return;
    dialog.isBusy = true;
    confirm.ariaDisabled = "true"; // A button that is really disabled loses the keyboard's focus.
    say(dialog.problem, "");
    say(status, "Working…");
    try {
      const done = await run({ write, signal, progress: (text) => say(status, text) });
      dialog.close();
      context.report(done);
      onDone?.();
    } catch (error) {
      if (signal.aborted) context.report(`Stopped.${UNKNOWN_OUTCOME}`);
      dialog.open();
      say(dialog.problem, explain(error) + (error instanceof Unanswered ? UNKNOWN_OUTCOME : ""));
    }
    dialog.isBusy = false;
    confirm.ariaDisabled = null;
    say(status, "");
    refresh(context);
  }

  dialog.form.addEventListener("input", () => (dialog.warning = "This form is not saved."));
  dialog.form.addEventListener("submit", (event) => {
    event.preventDefault();
    start();
  });
  return { dialog, start };
}

/**
 * Runs an action when the user has confirmed it. After an error, the dialog stays as it is.
 * @param {Context} context @param {Action} action @param {() => void} [onDone]
 */
export function ask(context, action, onDone) {
  prepare(context, action, onDone).dialog.open();
}

/**
 * Runs a harmless action at once. Its dialog opens only after an error.
 * @param {Context} context @param {Action} action @param {() => void} [onDone]
 */
export function attempt(context, action, onDone) {
  prepare(context, action, onDone).start();
}
