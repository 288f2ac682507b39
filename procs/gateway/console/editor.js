// editor.js - the field in which a value is typed. Bytes that the user leaves alone stay the same.

import { isPrintable, utf8 } from "./content.js";
import { button, html } from "./dom.js";
import { field, select, VERBATIM } from "./fields.js";
import { indented } from "./json.js";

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

export class Editor {
  #text = html("textarea", { rows: "9", ...VERBATIM });
  #indent = button("Indent JSON", () => {
    this.#text.value = indented(this.#text.value) ?? this.#text.value;
  });
  #format;

  /** @param {Encoded} encoded */
  constructor(encoded = { value: "" }) {
    const [format, text] = editable(encoded);
    this.#text.value = text;
    this.#text.setSelectionRange(0, 0);
    this.#format = select(FORMATS, format);
    const offerIndent = () => (this.#indent.hidden = !/^\s*[{[]/.test(this.#text.value));
    this.#text.addEventListener("input", offerIndent);
    offerIndent();
    this.elements = [
      field("Value", this.#text),
      html("div", { class: "search" }, field("Format", this.#format), this.#indent),
    ];
  }

  /** @returns {Encoded} */
  read() {
    const [format, text] = [this.#format.value, this.#text.value];
    if (format === "base64") return { value: text.replace(/\s/g, ""), encoding: format };
    return { value: format === "crlf" ? text.replaceAll("\n", "\r\n") : text };
  }
}
