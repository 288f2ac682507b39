// batches.js - the views of batches: all with their progress, and one with its parts.

import { hasStatus, nullIfMissing } from "./client.js";
import { preview } from "./content.js";
import { ask } from "./dialog.js";
import {
  badge, button, buttons, code, hint, html, link, muted, paragraph, svg, tabLink, tiles,
} from "./dom.js";
import * as format from "./format.js";
import { errorCell } from "./job_cells.js";
import { batchLink, jobLink, queueLink } from "./jobs.js";
import { List, noneWith, PAGE_ROWS, prefixOf, searchableList } from "./list.js";
import { address, go } from "./route.js";
import { Heading } from "./view.js";

/** @typedef {import("./view.js").Context} Context */
/** @typedef {import("./content.js").Encoded & import("./jobs.js").Job} Failure */
/** @typedef {{queue: string, job: string}} OpenPart */

/**
 * An item of /queue/batch/list. It has no `then` if that is outside the token's prefix.
 * @typedef {{key: string, then?: string, state: keyof typeof STATES, ended: boolean,
 *   ended_ago?: number, open: number, succeeded: number, failed: number, parent?: string}} Batch
 */

const KEPT_FAILURES = 10000;

const STATES = /** @type {const} */ ({
  filling: { kind: "info", note: "This batch is still filling. It cannot end before its seal." },
  sealed: { kind: "info", note: "" },
  abandoned: { kind: "warn", note: "This batch was not sealed in time, so parts may be missing." },
  cancelled: { kind: "bad", note: "This batch was cancelled. Its open parts count as failed." },
});

/** @param {Batch} batch */
const stateBadge = ({ state, ended }) =>
  (ended && state === "sealed" ? badge("ended", "good") : badge(state, STATES[state].kind));

/** @param {Batch} batch */
const endedAgo = ({ ended, ended_ago }) => (ended ? `${format.span(ended_ago)} ago` : format.NONE);

/** @param {Batch} batch */
const mayCancel = ({ state, ended }) => !ended && state !== "cancelled";

/** @param {Batch} batch */
function progressBar({ key, ended, open, succeeded, failed }) {
  const [done, all] = [succeeded + failed, succeeded + failed + open];
  const share = (/** @type {number} */ parts) => `${100 * parts / Math.max(all, 1)}%`;
  const percent = all > 0 ? Math.floor(100 * done / all) : ended ? 100 : 0;
  return html("div", { class: "progress" },
    svg("svg", { "role": "progressbar", "aria-label": key, "aria-valuenow": String(percent) },
      svg("rect", { class: "good", height: "100%", width: share(succeeded) }),
      svg("rect", { class: "bad", height: "100%", width: share(failed), x: share(succeeded) })),
    muted(`${percent}%`));
}

/** @param {Context} context @param {Batch} batch */
function cancelBatch(context, { key, parent }) {
  const end = parent ? "Their parent continues."
    : "The final job becomes a dead letter, unless the batch was begun with “always”.";
  ask(context, {
    title: "Cancel this batch?",
    body: [paragraph("This removes the open parts of ", code(key), ", also running ones. " +
      `They count as failed. ${end} It cannot be undone.`)],
    verb: "Cancel batch",
    refusal: "Let it run",
    destroys: true,
    async run({ write }) {
      const { cancelled } = await write("/queue/batch/cancel", { key });
      return cancelled ? "Cancelled." : "It had already ended.";
    },
  });
}

/** @param {Context} context @param {string} key */
function deleteBatch(context, key) {
  ask(context, {
    title: "Delete this batch?",
    body: [paragraph("This deletes ", code(key), " with its counts and failures, which its final " +
      "job may still need. It cannot be undone.")],
    verb: "Delete",
    destroys: true,
    run: ({ write }) => write("/queue/batch/delete", { key }).then(() => "Deleted."),
  }, () => go(address("batches")));
}

/** @param {Failure} failure The batch may have kept only the beginning of its value. */
function failedValue({ value, encoding, bytes }) {
  const isCut = !encoding && new Blob([value]).size < bytes;
  return preview({ value: isCut ? `${value}…` : value, encoding });
}

/** @param {Context} context @param {string} key */
function batchView(context, key) {
  const heading = new Heading(code(key), [link(address("batches"), "Batches")]);
  /** @type {Batch} as it was last seen */
  let batch;
  /** A batch that a key with a wider prefix has begun hides its parts, and refuses a cancel. */
  let isForeign = false;
  const showsOpen = context.params.state === "open";

  /** @param {string | undefined} after */
  async function load(after) {
    const found = await context.client.get("/queue/batch/get", { key }).catch(nullIfMissing);
    if (!found) {
      heading.offer();
      throw new Error("This batch does not exist. Its final job may have deleted it.");
    }
    batch = found;
    const path = showsOpen ? "/queue/batch/parts" : "/queue/batch/failures";
    return context.client.get(path, { key, after, limit: PAGE_ROWS })
      .catch((error) => {
        if (!hasStatus(error, 403)) throw error;
        isForeign = true;
        return { data: [] };
      });
  }

  function above() {
    const { state, ended, open, succeeded, failed, then, parent } = batch;
    heading.offer(...(context.mayWrite ? [
      ...(mayCancel(batch) && !isForeign
        ? [button("Cancel", () => cancelBatch(context, batch), "danger")] : []),
      ...(ended && !parent // A parent still needs the results, and deletes them itself.
        ? [button("Delete batch", () => deleteBatch(context, key), "danger")] : []),
    ] : []));
    const notes = [
      STATES[state].note,
      isForeign && "This key cannot see the failures and parts, which may be outside its prefix.",
    ];
    const done = `${format.count(succeeded + failed)} of ` +
      `${format.several(succeeded + failed + open, "part")} done`;
    return [
      html("div", { class: "stack" }, ...notes.flatMap((note) => (note ? [hint(note)] : []))),
      html("section", { class: "card" },
        html("div", { class: "bar" }, html("h2", {}, done), stateBadge(batch)), progressBar(batch)),
      tiles({
        Open: format.count(open),
        Succeeded: format.count(succeeded),
        Failed: format.count(failed),
        ...(ended && { Ended: endedAgo(batch) }),
        ...(then &&
          (parent ? { Parent: jobLink(then, parent) } : { "Final job in": queueLink(then) })),
      }),
      html("nav", { "class": "tabs", "aria-label": "Parts", "data-key": "tabs" },
        tabLink(address("batches", { key }), !showsOpen, failed > KEPT_FAILURES
          ? `The first ${format.count(KEPT_FAILURES)} failures` : "Failures"),
        tabLink(address("batches", { key, state: "open" }), showsOpen, "Open parts")),
    ];
  }

  /** @type {import("./dom.js").Column<OpenPart & Failure>[]} */
  const columns = showsOpen ? [
    ["Job", ({ queue, job }) => jobLink(queue, job), "id"],
    ["Queue", ({ queue }) => queueLink(queue), "wide"],
  ] : [
    ["Job", ({ job = "" }) => code(job), "id"],
    ["Value", failedValue, "wide"],
    ["Error", (failure) => errorCell(context, failure), "wide"],
  ];
  const identify = (/** @type {OpenPart & Failure} */ { job }) => job;
  const nothing = `No ${showsOpen ? "open parts" : "failures"} to show.`;
  const list = new List(context, { load, identify, columns: () => columns, nothing, above });
  return [heading.element, ...list.elements];
}

/** @param {Context} context */
export function batchesView(context) {
  if (context.params.key) return batchView(context, context.params.key);
  /** @type {import("./dom.js").Column<Batch>[]} */
  const columns = [
    ["Batch", (batch) => html("span", {}, batchLink(batch.key), " ", stateBadge(batch))],
    ["Progress", progressBar, "wide"],
    ["Open", ({ open }) => format.count(open), "number count"],
    ["Succeeded", ({ succeeded }) => format.count(succeeded), "number count"],
    ["Failed", ({ failed }) => (failed ? badge(format.count(failed), "bad") : "0"), "number count"],
    ["Ended", endedAgo, "number"],
  ];
  if (context.mayWrite) {
    columns.push(["Actions", (batch) => (mayCancel(batch) ? buttons(button("Cancel",
      () => cancelBatch(context, batch), "quiet danger", batch.key)) : ""), "actions"]);
  }
  const nothing = noneWith("batches", prefixOf(context));
  return [new Heading("Batches").element,
    ...searchableList(context, "/queue/batch/list", nothing, columns)];
}
