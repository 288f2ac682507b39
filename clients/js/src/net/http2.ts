// Makes Node's fetch leave an HTTP/2 connection on which a request to INSI was aborted.
//
// With HTTP/1.1, an abort closes its connection. With HTTP/2, each retry would use the same one,
// which may have died in silence. A dispatcher with `allowH2: false` would prevent that, but it
// could replace the program's own, which any wrapper of fetch may add unseen.

import type { ClientHttp2Stream } from "node:http2";

import { process } from "../runtime.js";
import { BASE_PATH } from "./url.js";

/** Error codes of HTTP/2. */
const [NO_ERROR, CANCEL] = [0, 8];

const HIGHEST_STREAM_ID = 2 ** 31 - 1;

function onStreamClose(message: unknown): void {
  const { session, rstCode, sentHeaders } = (message as { stream: ClientHttp2Stream }).stream;
  if (rstCode !== CANCEL || !String(sentHeaders[":path"]).includes(`${BASE_PATH}/`)) return;
  // After this GOAWAY, fetch lets the other open requests finish, and sends new ones on another
  // connection. After `session.close()`, it would fail them. But first it must complete the abort.
  queueMicrotask(() => {
    if (session?.closed === false) session.emit("goaway", NO_ERROR, HIGHEST_STREAM_ID);
  });
}

let isSubscribed = false;

/** Holds for the whole process from then on. It does nothing in other runtimes. */
export function leaveAbortedConnections(): void {
  if (isSubscribed) return;
  isSubscribed = true;
  const channels = process?.getBuiltinModule?.("node:diagnostics_channel");
  channels?.subscribe("http2.client.stream.close", onStreamClose);
}
