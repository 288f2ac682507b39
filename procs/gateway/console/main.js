// main.js - signs in and out, chooses the view, and reports when the node is in trouble.

import { apiKeysView, usageView } from "./access.js";
import { Client, explain, Refusal } from "./client.js";
import { clusterView } from "./cluster.js";
import { blobsView, cacheView, countersView, queuesView, valuesView } from "./data.js";
import { empty, html, say } from "./dom.js";
import { eventsView } from "./events.js";
import { repeat } from "./view.js";

/** @typedef {import("./view.js").Context} Context */

// Out of step with the views, or it could take all that a low limit of requests allows.
const PING_MS = 3000;

const UNKNOWN_TOKEN = "The cluster does not know this token. It may be mistyped, expired or " +
  "revoked.";

const VIEWS = [
  { hash: "#cluster", title: "Cluster", needs: "root", build: clusterView },
  { hash: "#values", title: "Values", needs: "read", build: valuesView },
  { hash: "#cache", title: "Cache", needs: "read", build: cacheView },
  { hash: "#counters", title: "Counters", needs: "read", build: countersView },
  { hash: "#queues", title: "Queues", needs: "read", build: queuesView },
  { hash: "#blobs", title: "Blobs", needs: "read", build: blobsView },
  { hash: "#events", title: "Events", needs: "subscribe", build: eventsView },
  { hash: "#usage", title: "Usage", needs: "", build: usageView },
  { hash: "#keys", title: "API keys", needs: "root", build: apiKeysView },
];

/** @param {string} id */
const part = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

const tokenField = /** @type {HTMLInputElement} */ (part("token"));
let signedIn = new AbortController();
let viewing = new AbortController();

/** @param {unknown} error @param {number} status */
const hasStatus = (error, status) => error instanceof Refusal && error.status === status;

/** @param {Context} context */
function showView({ client, who }) {
  const held = [who.role, ...who.rights.split(",")];
  const allowed = VIEWS.filter(({ needs }) => !needs || held.includes(needs));
  const view = VIEWS.find(({ hash }) => hash === location.hash) ?? allowed[0];
  const missing = view.needs === "root" ? "the root token" : `a key with the right “${view.needs}”`;
  const heading = html("h1", { tabindex: "-1" }, view.title);
  viewing.abort();
  viewing = new AbortController();
  part("views").replaceChildren(...allowed.map(({ hash, title }) =>
    html("a", { href: hash, ...(hash === view.hash && { "aria-current": "page" }) }, title)));
  part("view").replaceChildren(heading, ...(allowed.includes(view)
    ? view.build({ client, who, signal: viewing.signal })
    : [empty(`This view needs ${missing}.`)]));
  document.title = `${view.title} · INSI console`;
  heading.focus({ preventScroll: true });
}

/** @param {Context} context */
async function checkNode({ client, signal }) {
  let trouble = "";
  try {
    const { node, leader } = await client.json("/ping");
    if (!leader) trouble = `${node} knows no leader. Most of the nodes must be up to elect one.`;
  } catch (error) {
    if (hasStatus(error, 401) && !signal.aborted) signOut("The key has expired or was revoked.");
    if (!hasStatus(error, 429)) trouble = `${explain(error)} The console keeps trying.`;
  }
  if (!signal.aborted) say(part("trouble"), trouble);
}

/** @param {string} token */
async function signIn(token) {
  // fetch refuses other characters in a header, which would look like a node that is down.
  if (!/^[!-~]+$/.test(token)) throw new Error(UNKNOWN_TOKEN);
  const client = new Client(token);
  const who = { prefix: "", ...await client.json("/ping") };
  signedIn = new AbortController();
  const context = { client, who, signal: signedIn.signal };
  tokenField.value = "";
  part("entrance").hidden = true;
  part("console").hidden = false;
  say(part("identity"), `${who.entity} at ${who.node}`);
  addEventListener("hashchange", () => showView(context), { signal: context.signal });
  showView(context);
  repeat(context.signal, PING_MS, () => checkNode(context));
}

/** @param {string} reason */
function signOut(reason) {
  signedIn.abort();
  viewing.abort();
  for (const id of ["view", "views", "identity", "trouble"]) part(id).replaceChildren();
  part("console").hidden = true;
  part("entrance").hidden = false;
  history.replaceState(null, "", location.pathname);
  document.title = "INSI console";
  askForToken(reason);
}

/** @param {string} reason */
function askForToken(reason) {
  say(part("refusal"), reason);
  tokenField.focus();
  tokenField.select();
}

part("sign-out").addEventListener("click", () => signOut(""));
part("sign-in").addEventListener("submit", async (event) => {
  event.preventDefault();
  say(part("refusal"), "");
  part("enter").toggleAttribute("disabled", true);
  try {
    await signIn(tokenField.value.trim());
  } catch (error) {
    askForToken(hasStatus(error, 401) ? UNKNOWN_TOKEN : explain(error));
  }
  part("enter").toggleAttribute("disabled", false);
});
