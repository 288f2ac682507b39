// client.js - calls the node that served the page. Only this module keeps the token.

// A proxy may put a prefix before all paths.
const PREFIX = location.pathname.replace(/\/console(\/|\/index\.html)?$/, "");
const BASE = `${location.origin}${PREFIX}/db/api/v1`;
const SILENCE_MS = 10000; // above the default limits.requestTimeout

/** @typedef {Record<string, string | number | boolean | undefined>} Query */
/** @typedef {(path: string, body: object) => Promise<any>} Write returns the node's answer */

/**
 * @typedef {object} Options
 * @property {string} [method]
 * @property {Query} [query]
 * @property {Record<string, string>} [headers]
 * @property {string | Blob} [body] a Blob may take any time
 * @property {AbortSignal} [signal] cancels the request
 * @property {number} [silenceMs] the longest wait for the next piece of the response's body
 */

/** The node answered with an error. */
export class Refusal extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** The connection broke or fell silent. */
export class Unanswered extends Error {}

/** @param {unknown} error @param {number} status */
export const hasStatus = (error, status) => error instanceof Refusal && error.status === status;

/**
 * Returns whether the same request would fail again.
 * @param {unknown} error
 */
export const isFinal = (error) =>
  error instanceof Refusal && error.status < 500 && error.status !== 429;

/**
 * For `catch`: turns 404 into null.
 * @param {unknown} error
 */
export function nullIfMissing(error) {
  if (hasStatus(error, 404)) return null;
  throw error;
}

/** @param {unknown} error */
export const explain = (error) => (error instanceof Error ? error.message : String(error));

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

// Browsers offer crypto.randomUUID only over HTTPS.
const newIdempotencyKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-");

export class Client {
  #token;

  /** @param {string} token */
  constructor(token) {
    this.#token = token;
  }

  /**
   * Sends a request, and returns what `read` makes of a successful response. Throws a Refusal or
   * Unanswered. A large body may take any time.
   * @template Result
   * @param {string} path
   * @param {(response: Response) => Promise<Result>} read
   * @param {Options} options
   */
  async send(path, read, { method, query = {}, headers, body, signal, silenceMs } = {}) {
    const url = new URL(BASE + path);
    for (const [name, value] of Object.entries(query)) {
      if (value !== undefined) url.searchParams.set(name, String(value));
    }
    signal?.throwIfAborted();
    const control = new AbortController();
    const abort = () => control.abort();
    signal?.addEventListener("abort", abort);
    let timer = body instanceof Blob ? undefined : setTimeout(abort, SILENCE_MS);
    function restartTimer() {
      clearTimeout(timer);
      timer = setTimeout(abort, silenceMs ?? SILENCE_MS);
    }
    try {
      const response = await fetch(url, {
        method,
        headers: { ...headers, Authorization: `Bearer ${this.#token}`, Prefer: "handling=strict" },
        body,
        cache: "no-store",
        signal: control.signal,
      });
      if (!response.ok) throw await refusalOf(response);
      return await read(watched(response, restartTimer));
    } catch (error) {
      const isCut = error instanceof TypeError || control.signal.aborted;
      throw isCut ? new Unanswered(`The node at ${location.host} does not answer.`) : error;
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  }

  /** @param {string} path @param {Options} [options] */
  json(path, options) {
    return this.send(path, (response) => response.json(), options);
  }

  /** @param {string} path @param {Query} [query] */
  get(path, query) {
    return this.json(path, { query });
  }

  /**
   * Returns the function that sends the writes of one action of the user. If a write may have
   * happened and the user tries it again, it has the same idempotency key, and so happens once.
   * @param {AbortSignal} signal
   * @returns {Write}
   */
  writer(signal) {
    let unsettled = { request: "", key: "" };
    return async (path, fields) => {
      const body = JSON.stringify(fields);
      if (unsettled.request !== path + body) {
        unsettled = { request: path + body, key: newIdempotencyKey() };
      }
      const headers = { "Idempotency-Key": unsettled.key };
      try {
        const answer = await this.json(path, { method: "POST", headers, body, signal });
        unsettled.request = "";
        return answer;
      } catch (error) {
        if (isFinal(error)) unsettled.request = "";
        throw error;
      }
    };
  }
}
