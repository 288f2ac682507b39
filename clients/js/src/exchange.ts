import { OutcomeUnknown } from "./errors.js";
import { breakdownOf, refusalOf } from "./failures.js";
import { now, onAbort, Scope } from "./time.js";

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface HttpRequest {
  method: string;
  /** The path below the base path, with its query. */
  path: string;
  headers?: Record<string, string>;
  body?: string | Uint8Array | Blob | ReadableStream<Uint8Array> | undefined;
}

const UTF8 = new TextDecoder();

/** One request to one node, and its response. Whoever creates it must close it. */
export class Exchange {
  readonly sentAt = now();
  readonly #scope: Scope;
  #response!: Response;
  #isClosed = false;
  #isUploading = false;
  #reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    readonly node: string,
    ...signals: (AbortSignal | undefined)[]
  ) {
    this.#scope = new Scope(...signals);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  fail(error: unknown): void {
    this.#scope.abort(error);
  }

  /** Fails the exchange unless the next thing happens within this time. */
  expect(seconds: number): void {
    clearTimeout(this.#timer);
    if (seconds === Infinity || this.#isClosed) return;
    this.#timer = setTimeout(() => {
      this.fail(new OutcomeUnknown(`${this.node} was silent for ${seconds.toFixed(1)} s`));
    }, seconds * 1000);
  }

  /** Resolves when the head of a successful response has arrived. Throws all others as errors. */
  async send(fetch: Fetch, request: HttpRequest, patience: number): Promise<Response> {
    const { signal } = this.#scope;
    const { method, headers, body } = request;
    // Where fetch may follow a redirect, it keeps a copy of the whole upload.
    const init = { method, headers, body, signal, redirect: "error", cache: "no-store" };
    this.#isUploading = body instanceof ReadableStream;
    if (this.#isUploading) Object.assign(init, { duplex: "half" });
    this.expect(patience);
    try {
      this.#response = await fetch(this.node + request.path, init as RequestInit);
    } catch (error) {
      throw signal.aborted ? signal.reason : breakdownOf(this.node, error);
    }
    this.#reader = this.#response.body?.getReader();
    // Node's fetch holds the signal weakly, and may miss an abort once it has returned.
    onAbort(signal, () => void this.#reader?.cancel().catch(() => undefined));
    if (this.#response.ok) return this.#response;
    throw refusalOf(this.node, this.#response, await this.#text(patience));
  }

  /** The next piece of the body, or undefined at its end. */
  async read(patience: number): Promise<Uint8Array | undefined> {
    const { signal } = this.#scope;
    this.expect(patience);
    try {
      const piece = (await this.#reader?.read())?.value;
      signal.throwIfAborted();
      if (!piece) this.#reader = undefined;
      return piece;
    } catch (error) {
      throw signal.aborted ? signal.reason : breakdownOf(this.node, error);
    } finally {
      this.expect(Infinity);
    }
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
    if (this.#reader || this.#isUploading) this.#scope.abort();
    else this.#scope.detach();
  }

  async #text(patience: number): Promise<string> {
    const pieces: Uint8Array[] = [];
    for (let piece; (piece = await this.read(patience));) pieces.push(piece);
    return pieces.length === 1 ? UTF8.decode(pieces[0]) : new Blob(pieces as BlobPart[]).text();
  }
}
