// The HTTP stack under Node.js. Unlike fetch, it can leave connections that have died in silence.
// It speaks only HTTP/1.1, so that one request never shares the fate of another.

/// <reference types="node" />

import { once } from "node:events";
import http from "node:http";
import https from "node:https";

import type { HttpRequest, HttpResponse } from "./stack.js";

/** An idle connection is closed after this time, which is before common proxies close it. */
const IDLE_MS = 4000;

const CONNECT_MS = 10_000;

/** All clients share the connections to a node, so one that is dropped leaves none behind. */
const agents = new Map<string, http.Agent>();

export function disconnect(node: string): void {
  for (const sockets of Object.values(agents.get(node)?.freeSockets ?? {})) {
    for (const socket of sockets?.slice() ?? []) socket.destroy();
  }
}

export function send(
  node: string,
  { method, path, headers, body, isOptional }: HttpRequest,
  signal: AbortSignal,
  ca: string | undefined,
): Promise<HttpResponse> {
  signal.throwIfAborted();
  const protocol = node.startsWith("https:") ? https : http;
  const agent = agents.get(node) ?? new protocol.Agent({ keepAlive: true, timeout: IDLE_MS });
  agents.set(node, agent);
  if (body instanceof Blob) {
    const type = body.type ? { "content-type": body.type } : {};
    headers = { ...type, ...headers, "content-length": String(body.size) };
    body = body.stream();
  }
  headers = { "user-agent": "node", ...headers }; // Some firewalls refuse a request without one.
  const request = protocol.request(node + path, { method, headers, agent, ca });
  signal.addEventListener("abort", () => request.destroy());

  return new Promise((resolve, reject) => {
    request.on("error", reject).once("response", (response) => {
      const pieces: AsyncIterator<Uint8Array, undefined> = response[Symbol.asyncIterator]();
      resolve({
        status: response.statusCode ?? 0,
        headers: { get: (name) => response.headers[name]?.toString() ?? null },
        read: async () => (await pieces.next()).value,
      });
    });
    // A stream can be read only once, so it stays untouched until a node has accepted.
    const start = () => {
      if (body instanceof ReadableStream) upload(body, request, signal).catch(reject);
      else request.end(body);
    };
    request.once("socket", (socket) => {
      if (isOptional) socket.unref(); // The agent reverses this when it reuses the socket.
      if (!socket.connecting) {
        start();
        return;
      }
      const silence = Object.assign(new Error("connect timed out"), { syscall: "connect" });
      const timer = setTimeout(() => request.destroy(silence), CONNECT_MS).unref();
      socket.once("close", () => clearTimeout(timer));
      socket.once(protocol === https ? "secureConnect" : "connect", () => {
        clearTimeout(timer);
        start();
      });
    });
  });
}

/** `pipeline` would destroy the request after an error, and with it a refusal that has arrived. */
async function upload(body: ReadableStream, request: http.ClientRequest, signal: AbortSignal) {
  for await (const piece of body as unknown as AsyncIterable<Uint8Array>) {
    if (!request.write(piece)) await once(request, "drain", { signal });
  }
  request.end();
}
