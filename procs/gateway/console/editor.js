// editor.js - the field in which a value is typed. Bytes that the user leaves alone stay the same.

import { decode, isPrintable, utf8 } from "./content.js";
import { button, html } from "./dom.js";
import { checkbox, field, option, select, VERBATIM } from "./fields.js";
import { indented, jsonFault } from "./json.js";

/** @typedef {import("./content.js").Encoded} Encoded */

/** Browsers take seconds for each keystroke in a larger field. */
export const EDITED_BYTES = 2 ** 20;

const FORMATS = { text: "Text", crlf: "Text with CRLF line ends", base64: "Bytes in base64" };

/**
 * A text area turns every line end into LF. So text must have one kind of line end throughout, and
 * everything else is edited in base64.
 * @param {Encoded} encoded
 * @returns {[format: keyof FORMATS, text: string]}
 */
function editable({ value, encoding }) {
  if (encoding) return ["base64", value];
  if (isPrintable(value) && !value.includes("\r")) return ["text", value];
  if (isPrintable(value) && !/[\r\n]/.test(value.replaceAll("\r\n", ""))) return ["crlf", value];
  return ["base64", btoa(utf8(value))];
}

/** @param {Encoded} encoded */
function textIn(encoded) {
  try {
    return new TextDecoder().decode(decode(encoded));
  } catch {
    return ""; // The server refuses wrong base64, and says why.
  }
}

/**
 * Other texts may begin with a bracket, such as "[info] started".
 * @param {string} text
 */
const resemblesJson = (text) => /^\s*(\{|\[\s*["{[])/.test(text);

export class Editor {
  #text = html("textarea", { rows: "9", ...VERBATIM });
  #indent = button("Indent JSON", () => {
    this.#text.value = indented(this.#text.value) ?? this.#text.value;
  });
  #format;
  #before;
  #anyway = checkbox();
  #question = html("div", { hidden: "" }, option(this.#anyway, "Store it although it is not JSON"));

  /** @param {Encoded} encoded */
  constructor(encoded = { value: "" }) {
    const [format, text] = editable(encoded);
    this.#before = textIn(encoded);
    this.#text.value = text;
    this.#text.setSelectionRange(0, 0);
    this.#format = select(FORMATS, format);
    const offerIndent = () => (this.#indent.hidden = !/^\s*[{[]/.test(this.#text.value));
    this.#text.addEventListener("input", offerIndent);
    this.#text.addEventListener("input", () => {
      this.#anyway.checked = false;
      this.#question.hidden = true;
    });
    offerIndent();
    this.elements = [
      field("Value", this.#text),
      html("div", { class: "search" }, field("Format", this.#format), this.#indent),
      this.#question,
    ];
  }

  /**
   * Throws if the value should be JSON and is not, until the user has confirmed that.
   * @returns {Encoded}
   */
  read() {
    const [format, text] = [this.#format.value, this.#text.value];
    const encoded = format === "base64" ? { value: text.replace(/\s/g, ""), encoding: format }
      : { value: format === "crlf" ? text.replaceAll("\n", "\r\n") : text };
    if (!this.#anyway.checked) this.#checkJson(textIn(encoded));
    return encoded;
  }

  /** @param {string} text */
  #checkJson(text) {
    const wasJson = !jsonFault(this.#before);
    const isMeant = wasJson || (resemblesJson(text) && !resemblesJson(this.#before));
    const fault = isMeant && jsonFault(text);
    if (!fault) return;
    this.#question.hidden = false;
    const why = wasJson ? "was JSON, and no longer is" : "looks like JSON, but is not";
    throw new Error(`Nothing was stored: the value ${why}. ${fault}`);
  }
}
