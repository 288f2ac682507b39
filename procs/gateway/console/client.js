// client.js - calls the node that served the page. Only this module keeps the token.

const BASE = "/db/api/v1";
const PATIENCE_MS = 10000; // for the headers of a response; above the default limits.requestTimeout

/** @typedef {Record<string, string | number | boolean | undefined>} Query */

/** The node answered with an error. */
export class Refusal extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @param {Response} response A proxy's has no error body of ours. */
async function refusalOf(response) {
  const body = await response.json().catch(() => null);
  return new Refusal(response.status, body?.error_type
    ? `${body.message} (${body.error_type})`
    : `The server answered with status ${response.status}.`);
}

/** @param {unknown} error */
export const explain = (error) => (error instanceof Error ? error.message : String(error));

export class Client {
  #token;

  /** @param {string} token */
  constructor(token) {
    this.#token = token;
  }

  /**
   * Returns a successful response to GET. Throws a Refusal, or an Error if there is no response.
   * @param {string} path
   * @param {Query} query
   * @param {{headers?: Record<string, string>, control?: AbortController}} options
   */
  async get(path, query = {}, { headers, control = new AbortController() } = {}) {
    const url = new URL(BASE + path, location.origin);
    for (const [name, value] of Object.entries(query)) {
      if (value !== undefined) url.searchParams.set(name, String(value));
    }
    const timer = setTimeout(() => control.abort(), PATIENCE_MS);
    const response = await fetch(url, {
      headers: { ...headers, Authorization: `Bearer ${this.#token}` },
      cache: "no-store",
      signal: control.signal,
    }).catch(() => null);
    clearTimeout(timer);
    if (!response) throw new Error(`The node at ${location.host} does not answer.`);
    if (!response.ok) throw await refusalOf(response);
    return response;
  }

  /** @param {string} path @param {Query} [query] */
  async json(path, query) {
    return (await this.get(path, query)).json();
  }
}
