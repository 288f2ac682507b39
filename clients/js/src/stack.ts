// What the library needs of an HTTP stack, and the one that browsers have.

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface HttpRequest {
  method: string;
  /** The path below the base path, with its query. */
  path: string;
  headers?: Record<string, string>;
  /** A node before 0.4.0 ignores its bounds, so only the answer to a strict request counts. */
  isRange?: boolean;
  body?: string | Uint8Array | Blob | ReadableStream<Uint8Array> | undefined;
}

export interface HttpResponse {
  status: number;
  headers: Pick<Headers, "get">;
  /** The next piece of the body, or undefined at its end. */
  read(): Promise<Uint8Array | undefined>;
}

export interface Stack {
  /** Resolves with the head of the response. The signal also ends its body. */
  send(node: string, request: HttpRequest, signal: AbortSignal): Promise<HttpResponse>;
  /** Closes the idle connections to a node, if the stack can do that. */
  disconnect?(node: string): void;
}

/** Browsers must neither keep responses nor queue equal requests. Node's fetch has no cache. */
const CACHE = "location" in globalThis ? "no-store" : undefined;

export function fetchStack(fetch: Fetch): Stack {
  return {
    async send(node, { method, path, headers, body }, signal) {
      // Where fetch may follow a redirect, it keeps a copy of the whole upload.
      const init = { method, headers, body, signal, redirect: "error", cache: CACHE };
      if (body instanceof ReadableStream) Object.assign(init, { duplex: "half" });
      const response = await fetch(node + path, init as RequestInit);
      const reader = response.body?.getReader();
      // Node's fetch holds the signal weakly, and may miss an abort once it has returned.
      signal.addEventListener("abort", () => void reader?.cancel().catch(() => undefined));
      const read = async () => (await reader?.read())?.value;
      return { status: response.status, headers: response.headers, read };
    },
  };
}

/**
 * Whether the global fetch is that of Node.js, and as it came. Otherwise it may stand for a mock, a
 * proxy or a client certificate. Node.js has no call that shows this, so any doubt means no.
 */
export function isPlainNodeFetch(): boolean {
  if (!/lazyUndici|internal\/deps\/undici/.test(String(globalThis.fetch))) return false;
  const globals = globalThis as Record<symbol, Record<symbol, { connect?: unknown }> | undefined>;
  const dispatcher =
    globals[Symbol.for("undici.globalDispatcher.2")] ??
    globals[Symbol.for("undici.globalDispatcher.1")];
  if (!dispatcher) return true;
  const options = Object.getOwnPropertySymbols(dispatcher).find((s) => s.description === "options");
  return dispatcher.constructor.name === "Agent" && !!options && !dispatcher[options]?.connect;
}
