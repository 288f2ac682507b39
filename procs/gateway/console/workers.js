// workers.js - the view of the consumers that hold jobs of a queue, or wait for one.

import { code, hint, link, muted, paragraph } from "./dom.js";
import * as format from "./format.js";
import { queueLink } from "./jobs.js";
import { List } from "./list.js";
import { address } from "./route.js";
import { Heading } from "./view.js";

/** @typedef {{consumer?: string, leased: number, waiting: number, held?: number}} Worker */

/** @type {import("./dom.js").Column<Worker>[]} */
const COLUMNS = [
  ["Consumer", ({ consumer }) => (consumer ? code(consumer) : muted("without a name")), "wide"],
  ["Leased", ({ leased }) => format.count(leased), "number"],
  ["Waiting", ({ waiting }) => format.count(waiting), "number"],
  ["Oldest lease", ({ held }) => format.span(held), "number"],
];

/** @param {import("./view.js").Context} context @param {string} key */
export function workersView(context, key) {
  const heading = new Heading("Workers", [link(address("queues"), "Queues"), queueLink(key)]);
  let isCut = false;
  const list = new List(context, {
    async load() {
      const { data, more } = await context.client.get("/queue/workers", { key });
      isCut = more;
      return { data };
    },
    identify: (/** @type {Worker} */ { consumer }) => consumer,
    columns: () => COLUMNS,
    nothing: "No consumer holds a job, or waits for one.",
    above: () => (isCut ? [hint("This queue has too many leases and pops to list all.")] : []),
  });
  return [heading.element, ...list.elements, paragraph(muted("A consumer that has crashed shows " +
    "until its leases end, and one between two pops can be missing."))];
}
