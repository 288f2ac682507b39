// locks.js - the views of locks: those that are held, and the holders and waiters of one.

import { ask } from "./dialog.js";
import { button, buttons, card, code, empty, html, link, muted, paragraph, table } from "./dom.js";
import * as format from "./format.js";
import { prefixOf, searchableList } from "./list.js";
import { address } from "./route.js";
import { Heading, Live } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {{owner: string, fence: number, ttl: number}} Holder */
/** @typedef {{owner: string, wait: number}} Waiter */
/** @typedef {{key: string, holders: Holder[], waiting: number, waiters?: Waiter[]}} Lock */

/** @param {{owner: string}} client */
const ownerOf = ({ owner }) => (owner ? code(owner) : muted("no name"));

/** @param {Context} context @param {string} key @param {Holder} holder */
function release(context, key, holder) {
  ask(context, {
    title: "Release this lock?",
    body: [
      paragraph("This takes ", code(key), " from its holder ", ownerOf(holder),
        ` (fence ${holder.fence}).`),
      paragraph("The holder may continue its work until it next renews the lock, while another " +
        "client already has it."),
    ],
    verb: "Release",
    destroys: true,
    run: ({ write }) =>
      write("/lock/release", { key, fence: holder.fence }).then(() => "Released."),
  });
}

/** @param {Context} context @param {string} key */
function lockView(context, key) {
  /** @type {import("./dom.js").Column<Holder>[]} */
  const columns = [
    ["Holder", ownerOf],
    ["Fence", ({ fence }) => String(fence), "number"],
    ["Expires in", ({ ttl }) => format.span(ttl), "number"],
  ];
  if (context.mayWrite) {
    columns.push(["Actions", (holder) => buttons(button("Release",
      () => release(context, key, holder), "quiet danger", `fence ${holder.fence}`)), "actions"]);
  }

  /** @param {Lock} lock */
  const draw = ({ holders, waiting, waiters = [] }) => [
    card("Holders", holders.length > 0
      ? table(holders, columns, ({ fence }) => String(fence))
      : empty("Nobody holds this lock.")),
    card("Waiters, in the order of the line", waiters.length > 0
      ? table(waiters, [
        ["Waiter", ownerOf],
        ["Gives up in", ({ wait }) => format.span(wait), "number"],
      ])
      : empty("Nobody waits."),
    ...(waiting > waiters.length ? [muted(`${format.count(waiting)} wait in all.`)] : [])),
  ];

  const load = () => context.client.get("/lock/get", { key, details: true });
  const heading = new Heading(code(key), [link(address("locks"), "Locks")]);
  return [heading.element, ...new Live(context, { load, draw }).elements];
}

/** @param {Lock} lock */
function holdersCell({ holders }) {
  const [first, ...others] = holders;
  if (!first) return format.NONE;
  if (others.length > 0 && holders.every(({ owner }) => !owner)) {
    return muted(`${format.count(holders.length)} without a name, as in a throttle`);
  }
  const more = others.length > 0 ? [muted(` and ${format.count(others.length)} more`)] : [];
  return html("span", {}, ownerOf(first), ...more);
}

/** @param {Lock} lock */
const longestTtl = ({ holders }) =>
  (holders.length > 0 ? Math.max(...holders.map(({ ttl }) => ttl)) : null);

/** @param {Context} context */
export function locksView(context) {
  if (context.params.key) return lockView(context, context.params.key);
  /** @type {import("./dom.js").Column<Lock>[]} */
  const columns = [
    ["Lock", ({ key }) => link(address("locks", { key }), code(key))],
    ["Holders", holdersCell],
    ["Expires in", (lock) => format.span(longestTtl(lock)), "number"],
    ["Waiting", ({ waiting }) => format.count(waiting), "number"],
  ];
  const nothing = `Nobody holds a lock${prefixOf(context) ? " with this prefix" : ""}.`;
  return [new Heading("Locks").element, ...searchableList(context, "/lock/list", nothing, columns)];
}
