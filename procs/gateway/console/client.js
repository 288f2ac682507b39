// client.js - calls the node that served the page. Only this module keeps the token.

const BASE = "/db/api/v1";
const SILENCE_MS = 10000; // above the default limits.requestTimeout

/** @typedef {Record<string, string | number | boolean | undefined>} Query */

/**
 * @typedef {object} Options
 * @property {Query} [query]
 * @property {Record<string, string>} [headers]
 * @property {AbortSignal} [signal] cancels the request
 * @property {number} [silenceMs] the longest wait for the next piece of the body
 */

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

/**
 * Returns the same response, and calls back whenever a piece of its body arrives.
 * @param {Response} response @param {() => void} onPiece
 */
function watched(response, onPiece) {
  const watcher = new TransformStream({
    transform(piece, output) {
      onPiece();
      output.enqueue(piece);
    },
  });
  return new Response(response.body?.pipeThrough(watcher), response);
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
   * Sends GET, and returns what `read` makes of a successful response. Throws a Refusal, or an
   * Error if the connection breaks or falls silent. A large body may take any time.
   * @template Result
   * @param {string} path
   * @param {(response: Response) => Promise<Result>} read
   * @param {Options} options
   */
  async get(path, read, { query = {}, headers, signal, silenceMs = SILENCE_MS } = {}) {
    const url = new URL(BASE + path, location.origin);
    for (const [name, value] of Object.entries(query)) {
      if (value !== undefined) url.searchParams.set(name, String(value));
    }
    const control = new AbortController();
    const abort = () => control.abort();
    signal?.addEventListener("abort", abort);
    let timer = setTimeout(abort, SILENCE_MS);
    function restartTimer() {
      clearTimeout(timer);
      timer = setTimeout(abort, silenceMs);
    }
    try {
      const response = await fetch(url, {
        headers: { ...headers, Authorization: `Bearer ${this.#token}` },
        cache: "no-store",
        signal: control.signal,
      });
      if (!response.ok) throw await refusalOf(response);
      return await read(watched(response, restartTimer));
    } catch (error) {
      const isCut = error instanceof TypeError || control.signal.aborted;
      throw isCut ? new Error(`The node at ${location.host} does not answer.`) : error;
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  }

  /** @param {string} path @param {Query} [query] */
  json(path, query) {
    return this.get(path, (response) => response.json(), { query });
  }
}
