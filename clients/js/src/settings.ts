import type { Fetch } from "./exchange.js";

export interface ConnectOptions {
  /** The nodes' URLs, as an array or separated by commas. Default: `INSI_ENDPOINT`. */
  endpoints?: string | readonly string[] | undefined;
  /** An API key, or the root token. Default: `INSI_API_KEY`. */
  token?: string | undefined;
  /** The seconds after which a call makes no further attempt: 30 by default, at most 300. */
  timeout?: number | undefined;
  /** The certificates to trust instead of the system's, in PEM. Browsers cannot use this. */
  ca?: string | Uint8Array | undefined;
  /** Replaces the global fetch, for example to use a proxy or a client certificate. */
  fetch?: Fetch | undefined;
  /** Receives the errors of work in the background. Default: `console.error`. */
  onError?: ((error: unknown) => void) | undefined;
}

export interface Settings {
  /** The base URL of each node's API. */
  nodes: readonly string[];
  token: string;
  timeout: number;
  fetch: Fetch;
  onError: (error: unknown) => void;
  /** Closes the connections that only this client uses. */
  disconnect?: () => Promise<void>;
}

const BASE_PATH = "/db/api/v1";

/** Leaves the last attempt time to end within the ten minutes that an idempotency key lasts. */
const LONGEST_TIMEOUT = 300;

/** Browsers have none. */
const { process } = globalThis as {
  process?: { env?: Partial<Record<string, string>>; versions?: { node?: string } };
};

function nodeOf(endpoint: string): string {
  const url = URL.canParse(endpoint) ? new URL(endpoint) : undefined;
  // The message leaves out the endpoint, which may hold a password or a misplaced token.
  if (!url || !/^https?:$/.test(url.protocol) || url.href !== url.origin + url.pathname) {
    throw new TypeError("an endpoint must be a URL like https://host:8443, without user or query");
  }
  const base = url.href.replace(/\/+$/, "");
  return base.endsWith(BASE_PATH) ? base : base + BASE_PATH;
}

/** The global fetch takes no CA. The library behind it does, and is loaded only for this. */
function trusting(ca: string | Uint8Array): Pick<Settings, "fetch" | "disconnect"> {
  if (!process?.versions?.node) throw new TypeError("ca works only in Node.js");
  const pem = typeof ca === "string" ? ca : new TextDecoder().decode(ca);
  if (!pem.includes("CERTIFICATE-----")) {
    throw new TypeError("ca must be the content of a PEM file, not its name");
  }
  const loaded = import("undici").then(({ Agent, fetch }) => ({
    dispatcher: new Agent({ connect: { ca: pem } }),
    fetch: fetch as unknown as Fetch,
  }));
  return {
    async fetch(url, init) {
      const { fetch, dispatcher } = await loaded;
      return fetch(url, { ...init, dispatcher } as RequestInit);
    },
    disconnect: async () => (await loaded).dispatcher.destroy(),
  };
}

/** Checks the options, and fills in the defaults. */
export function settingsOf(options: ConnectOptions): Settings {
  const { endpoints = process?.env?.INSI_ENDPOINT ?? "", timeout = 30, ca } = options;
  const urls = typeof endpoints === "string" ? endpoints.split(",") : endpoints;
  const nodes = urls.filter((url) => url.trim()).map(nodeOf);
  const token = (options.token ?? process?.env?.INSI_API_KEY ?? "").trim();
  if (nodes.length === 0) throw new TypeError("no endpoint: pass endpoints, or set INSI_ENDPOINT");
  if (!token) throw new TypeError("no token: pass token, or set INSI_API_KEY");
  // fetch would refuse it, too, but quote it in its message.
  if (/[^ -~]/.test(token)) throw new TypeError("the token has characters that no token has");
  if (!(timeout > 0 && timeout <= LONGEST_TIMEOUT)) {
    throw new RangeError(`timeout must be above 0 and at most ${LONGEST_TIMEOUT} seconds`);
  }
  if (ca !== undefined && options.fetch) throw new TypeError("pass either ca or fetch, not both");
  return {
    nodes,
    token,
    timeout,
    fetch: options.fetch ?? ((url, init) => fetch(url, init)),
    onError: options.onError ?? ((error) => console.error("insi:", error)),
    ...(ca !== undefined && trusting(ca)),
  };
}
