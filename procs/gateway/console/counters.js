// counters.js - the view of counters. Their numbers travel as text: JavaScript rounds above 2^53.

import { ask } from "./dialog.js";
import { button, buttons, code, paragraph } from "./dom.js";
import { field, input, select } from "./fields.js";
import * as format from "./format.js";
import { newName } from "./list.js";
import { treeView } from "./tree.js";

/** @typedef {import("./view.js").Context} Context */

const CHANGES = { add: "Add", subtract: "Subtract", set: "Set to" };

/** @param {string} value */
const numberInput = (value) =>
  input(value, { required: "", inputmode: "numeric", pattern: "\\d+", title: "A whole number" });

/**
 * @param {import("./client.js").Write} write @param {string} key @param {bigint} value
 * @param {boolean} overwrite
 */
const start = (write, key, value, overwrite) =>
  write("/atomic/new", { key, value: String(value), overwrite });

/** @param {Context} context */
function create(context) {
  const [key, value] = [input(newName(context), { required: "" }), numberInput("0")];
  ask(context, {
    title: "New counter",
    body: [field("Key", key), field("Value", value)],
    verb: "Create",
    run: ({ write }) => start(write, key.value, BigInt(value.value), false).then(() => "Created."),
  });
}

/** @param {Context} context @param {string} key */
function change(context, key) {
  const [how, amount] = [select(CHANGES), numberInput("1")];
  const help = "“Set to” replaces the value that the counter has at that moment.";
  ask(context, {
    title: "Change the counter",
    body: [paragraph(code(key)), field("Change", how, help), field("Amount", amount)],
    verb: "Save",
    async run({ write }) {
      const number = BigInt(amount.value);
      const delta = String(how.value === "subtract" ? -number : number);
      if (how.value === "set") await start(write, key, number, true);
      else await write("/atomic/add", { key, delta, exact: true });
      return "Saved.";
    },
  });
}

/** @param {Context} context @param {string} key */
function remove(context, key) {
  ask(context, {
    title: "Delete this counter?",
    body: [paragraph("This deletes ", code(key), ". Programs will read it as 0.")],
    verb: "Delete",
    destroys: true,
    run: ({ write }) => write("/atomic/delete", { key }).then(() => "Deleted."),
  });
}

/** @param {Context} context */
export function countersView(context) {
  /** @type {import("./dom.js").Column<{key: string, text: string}>[]} */
  const columns = [["Value", ({ text }) => format.count(BigInt(text)), "number"]];
  if (context.mayWrite) {
    columns.push(["Actions", ({ key }) => buttons(
      button("Change", () => change(context, key), "quiet", key),
      button("Delete", () => remove(context, key), "quiet danger", key)), "actions"]);
  }
  return treeView(context, {
    title: "Counters",
    noun: "counters",
    of: "atomics",
    path: "/atomic/iterate/prefix",
    query: { values: true },
    columns,
    create: button("New counter", () => create(context), "primary"),
  });
}
