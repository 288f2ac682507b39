import { Closed, OutcomeUnknown } from "./errors.js";
import { breakdownOf, refusalOf } from "./failures.js";
import { now, onAbort } from "./time.js";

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

/** Browsers must neither keep responses nor queue equal requests. Node's fetch has no cache. */
const CACHE = "location" in globalThis ? "no-store" : undefined;

/** A timer of more seconds would fire at once. */
const LONGEST_TIMER = 2 ** 31 / 1000 - 1;

const UTF8 = new TextDecoder();

/** One request to one node, and its response. Whoever creates it must close it. */
export class Exchange {
  readonly sentAt = now();
  readonly #controller = new AbortController();
  readonly #links: (() => void)[] = [];
  #failure: { error: unknown } | undefined;
  #response!: Response;
  #isClosed = false;
  #isUploading = false;
  #reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    readonly node: string,
    ...signals: (AbortSignal | undefined)[]
  ) {
    for (const signal of signals) {
      if (signal) this.#links.push(onAbort(signal, () => this.fail(signal.reason)));
    }
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  fail(error: unknown): void {
    this.#failure ??= { error };
    this.#controller.abort(error);
    // Node's fetch holds the signal weakly, and may miss an abort once it has returned.
    this.#reader?.cancel().catch(() => undefined);
    this.#detach();
  }

  /** Fails the exchange unless the next thing happens within this time. */
  expect(seconds: number): void {
    clearTimeout(this.#timer);
    if (seconds > LONGEST_TIMER || this.#isClosed) return;
    this.#timer = setTimeout(() => {
      this.fail(new OutcomeUnknown(`${this.node} was silent for ${seconds.toFixed(1)} s`));
    }, seconds * 1000);
  }

  /** Resolves when the head of a successful response has arrived. Throws all others as errors. */
  async send(fetch: Fetch, request: HttpRequest, patience: number): Promise<Response> {
    const { signal } = this.#controller;
    const { method, headers, body } = request;
    // Where fetch may follow a redirect, it keeps a copy of the whole upload.
    const init = { method, headers, body, signal, redirect: "error", cache: CACHE };
    this.#isUploading = body instanceof ReadableStream;
    if (this.#isUploading) Object.assign(init, { duplex: "half" });
    this.expect(patience);
    try {
      this.#response = await fetch(this.node + request.path, init as RequestInit);
    } catch (error) {
      throw this.#failure ? this.#failure.error : breakdownOf(this.node, error);
    }
    this.#reader = this.#response.body?.getReader();
    if (this.#response.ok) return this.#response;
    throw refusalOf(this.node, this.#response, await this.#text(patience));
  }

  /** The next piece of the body, or undefined at its end. */
  async read(patience: number): Promise<Uint8Array | undefined> {
    let piece: Uint8Array | undefined;
    this.expect(patience);
    try {
      if (!this.#failure) piece = (await this.#reader?.read())?.value;
    } catch (error) {
      this.#failure ??= { error: breakdownOf(this.node, error) };
    }
    this.expect(Infinity);
    if (this.#failure) throw this.#failure.error;
    if (!piece) this.#reader = undefined;
    return piece;
  }

  async json<Body>(patience: number): Promise<Body> {
    const text = await this.#text(patience);
    try {
      return JSON.parse(text) as Body;
    } catch {
      throw refusalOf(this.node, this.#response, text);
    }
  }

  close(): void {
    this.expect(Infinity);
    this.#isClosed = true;
    // An abort is costly, and needed only while something is under way.
    if (this.#reader || this.#isUploading) this.fail(new Closed("the request was closed"));
    else this.#detach();
  }

  #detach(): void {
    for (const unlink of this.#links.splice(0)) unlink();
  }

  async #text(patience: number): Promise<string> {
    const pieces: Uint8Array[] = [];
    for (let piece; (piece = await this.read(patience));) pieces.push(piece);
    return pieces.length === 1 ? UTF8.decode(pieces[0]) : new Blob(pieces as BlobPart[]).text();
  }
}
