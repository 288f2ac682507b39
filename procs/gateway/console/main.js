// main.js - signs in and out, chooses the view, and reports when the node is in trouble.

import { apiKeysView } from "./api_keys.js";
import { batchesView } from "./batches.js";
import { blobsView } from "./blobs.js";
import { Client, explain, hasStatus, nullIfMissing } from "./client.js";
import { clusterView } from "./cluster.js";
import { countersView } from "./counters.js";
import { button, code, empty, hint, html, link, say, tabLink, update } from "./dom.js";
import { eventsView } from "./events.js";
import { span, visible } from "./format.js";
import { locksView } from "./locks.js";
import { queuesView } from "./queues.js";
import { address, currentRoute } from "./route.js";
import { tenantsView, VISIT_SECONDS } from "./tenants.js";
import { usageView } from "./usage.js";
import { cacheView, valuesView } from "./values.js";
import { Heading, refresh, repeat } from "./view.js";

/** @typedef {import("./view.js").Session} Session */
/** @typedef {Pick<Session, "client" | "who">} Account */

// Out of step with the views, or it could take all that a low limit of requests allows.
const PING_MS = 3000;
const NOT_REVOKED = "The key that opened the tenant may stay valid until it expires.";

const UNKNOWN_TOKEN = "The cluster does not know this token. It may be mistyped, expired or " +
  "revoked.";

const VIEWS = [
  { name: "cluster", title: "Cluster", needs: "root", build: clusterView },
  { name: "values", title: "Values", needs: "read", build: valuesView },
  { name: "cache", title: "Cache", needs: "read", build: cacheView },
  { name: "counters", title: "Counters", needs: "read", build: countersView },
  { name: "locks", title: "Locks", needs: "read", build: locksView },
  { name: "queues", title: "Queues", needs: "read", build: queuesView },
  { name: "batches", title: "Batches", needs: "read", build: batchesView },
  { name: "blobs", title: "Blobs", needs: "read", build: blobsView },
  { name: "events", title: "Events", needs: "subscribe", build: eventsView },
  { name: "usage", title: "Usage", needs: "", build: usageView },
  { name: "tenants", title: "Tenants", needs: "root", build: tenantsView },
  { name: "keys", title: "API keys", needs: "root", build: apiKeysView },
];

/** @param {string} id */
const part = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

const tokenField = /** @type {HTMLInputElement} */ (part("token"));
let signedIn = new AbortController();
let viewing = new AbortController();
/** @type {{root: Account, id: string, name: string, place: string}?} while root is in a tenant */
let visit = null;

const rootHint = () => hint("The root token has a scope of its own, and sees no tenant's data. " +
  "To see a ", link(address("tenants"), "tenant"), "'s data, open the tenant.");

/** @param {string} name */
const visitHint = (name) => hint("You work as the tenant ", code(name),
  `, with an API key that lasts ${span(VISIT_SECONDS)}. `,
  button("Back to root", () => returnToRoot(""), "quiet"));

/** @param {Session} session */
function showView(session) {
  const { role, rights } = session.who;
  const held = [role, ...rights.split(",")];
  const allowed = VIEWS.filter(({ needs }) => !needs || held.includes(needs));
  const route = currentRoute();
  const view = VIEWS.find(({ name }) => name === route.view) ?? allowed[0];
  const missing = view.needs === "root" ? "the root token" : `a key with the right “${view.needs}”`;
  const focused = part("view").contains(document.activeElement) && document.activeElement?.id;
  viewing.abort();
  viewing = new AbortController();
  update(part("views"), ...allowed.map(({ name, title }) =>
    tabLink(address(name), name === view.name, title)));
  const context = { ...session, ...route, view: view.name, signal: viewing.signal };
  const [heading, ...content] = allowed.includes(view)
    ? view.build(context)
    : [new Heading(view.title).element, empty(`This view needs ${missing}.`)];
  const hints = visit ? [visitHint(visit.name)]
    : role === "root" && view.needs !== "root" ? [rootHint()] : [];
  part("view").replaceChildren(heading, ...hints, ...content);
  const title = part("view").querySelector("h1");
  document.title = `${title?.textContent} · INSI console`;
  // After a search, the keyboard stays in its field.
  (document.getElementById(focused || "") ?? title)?.focus({ preventScroll: true });
}

/** @param {Session} session */
async function checkNode(session) {
  const { client, signedIn: signal } = session;
  let trouble = "";
  try {
    const { node, leader } = await client.get("/ping");
    if (!leader) trouble = `${node} knows no leader. Most of the nodes must be up to elect one.`;
  } catch (error) {
    if (hasStatus(error, 401) && !signal.aborted) {
      (visit ? returnToRoot : signOut)("The key has expired or was revoked.");
    }
    if (!hasStatus(error, 429)) trouble = `${explain(error)} The console keeps trying.`;
  }
  if (!signal.aborted) say(part("trouble"), trouble);
}

/** @param {string} token @returns {Promise<Account>} */
async function accountOf(token) {
  // fetch refuses other characters in a header, which would look like a node that is down.
  if (!/^[!-~]+$/.test(token)) throw new Error(UNKNOWN_TOKEN);
  const client = new Client(token);
  return { client, who: { prefix: "", ...await client.get("/ping") } };
}

function endSession() {
  signedIn.abort();
  viewing.abort();
  for (const id of ["view", "views", "identity", "trouble", "report"]) part(id).replaceChildren();
}

/** @param {Account} account */
function beginSession(account) {
  const { who } = account;
  endSession();
  const { signal } = (signedIn = new AbortController());
  /** @type {Session} */
  const session = {
    ...account,
    mayWrite: who.rights.split(",").includes("write"),
    changes: new EventTarget(),
    report: (text) => signal.aborted || part("report").replaceChildren(html("p", {}, text)),
    async visit({ key, id }, name) {
      visit = { root: account, id, name, place: location.hash };
      try {
        const tenant = await accountOf(key);
        signal.throwIfAborted();
        history.pushState(null, "", address("values"));
        beginSession(tenant);
      } catch (error) {
        await endVisit(session.report);
        throw error;
      }
    },
    signedIn: signal,
  };
  tokenField.value = "";
  part("entrance").hidden = true;
  part("console").hidden = false;
  part("identity").replaceChildren(html("bdi", {}, visible(who.entity)), ` at ${who.node}`);
  addEventListener("hashchange", () => showView(session), { signal });
  showView(session);
  repeat(signal, PING_MS, () => checkNode(session));
  return session;
}

/**
 * Revokes the key of a visit, unless it has already ended.
 * @param {(text: string) => void} report gets a failure
 */
async function endVisit(report) {
  if (!visit) return;
  const { root, id } = visit;
  visit = null;
  await root.client.writer(new AbortController().signal)("/admin/api/revoke", { id })
    .catch(nullIfMissing)
    .catch((error) => report(`${explain(error)} ${NOT_REVOKED}`));
}

/** @param {string} reason "" if the user has asked for it */
async function returnToRoot(reason) {
  if (!visit) return;
  const { root, place } = visit;
  const revoked = endVisit((text) => session.report(text));
  history.pushState(null, "", place);
  const session = beginSession(root);
  if (reason) session.report(reason);
  await revoked;
  refresh(session);
}

/**
 * The address stays, so that the next token continues at the same place.
 * @param {string} reason
 */
function signOut(reason) {
  endVisit((text) => say(part("refusal"), text));
  endSession();
  part("console").hidden = true;
  part("entrance").hidden = false;
  document.title = "INSI console";
  askForToken(reason);
}

/** @param {string} reason */
function askForToken(reason) {
  say(part("refusal"), reason);
  tokenField.focus();
  tokenField.select();
}

// The first half of a double click can put another button under the pointer: that of the next row,
// Resume after Pause, or the answer to a question. Only pages may be turned that fast.
addEventListener("click", (event) => {
  const { detail, target } = event;
  if (detail < 2 || !(target instanceof HTMLButtonElement) || target.closest("nav")) return;
  event.preventDefault();
  event.stopPropagation();
}, { capture: true });

part("sign-out").addEventListener("click", () => {
  history.replaceState(null, "", location.pathname);
  signOut("");
});
part("sign-in").addEventListener("submit", async (event) => {
  event.preventDefault();
  say(part("refusal"), "");
  part("enter").toggleAttribute("disabled", true);
  try {
    beginSession(await accountOf(tokenField.value.trim()));
  } catch (error) {
    askForToken(hasStatus(error, 401) ? UNKNOWN_TOKEN : explain(error));
  }
  part("enter").toggleAttribute("disabled", false);
});
