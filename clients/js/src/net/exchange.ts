import { Closed, OutcomeUnknown } from "../errors.js";
import { breakdownOf, refusalOf } from "./failures.js";
import type { HttpRequest, HttpResponse, Sender, Stack } from "./stack.js";
import { LONGEST_TIMER, now, onAbort, unref } from "../time.js";

/** Created on first use, so that the library also loads in Jest's jsdom, which lacks the class. */
let utf8: TextDecoder | undefined;

/** The seconds without progress after which the body of a request counts as stalled. */
const UPLOAD_STALL = 1;

/** Tracks whether one node answers. */
export interface Observer {
  /** The exchange begins to wait for the head of its response, or for a piece of the body. */
  onWait(exchange: Exchange): void;
  /** The sender waits no longer, with or without an answer. */
  onEnd(exchange: Exchange): void;
  onAnswer(): void;
}

/** Whether an attempt at this node may be broken off now, because its call will repeat it. */
export type MayMove = (node: string) => boolean;

/** One request to one node, and its response. Whoever creates it must close it. */
export class Exchange implements Sender {
  readonly sentAt = now();
  observer: Observer | undefined;
  mayMove: MayMove | undefined;
  /** If it is set, a move calls this, and leaves the request open. */
  onMove: ((error: Error) => void) | undefined;
  /** Until when the request may still be leaving. It stays an estimate if the stack is `fetch`. */
  flowsUntil = 0;
  #token = "";
  #controller: AbortController | undefined;
  #abort: (() => void) | undefined;
  readonly #links: (() => void)[] = [];
  #failure: { error: unknown } | undefined;
  #url = "";
  #response: HttpResponse | undefined;
  #isClosed = false;
  #isUploading = false;
  #isReading = false;
  #isOptional = false;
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

  /** A large request fills a slow link, which delays the probes of a healthy node. */
  get isMovable(): boolean {
    return now() >= this.flowsUntil && this.mayMove?.(this.node) === true;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#failure) this.#controller.abort(this.#failure.error);
    return this.#controller.signal;
  }

  onAbort(listener: () => void): void {
    this.#abort = listener;
    if (this.#failure) listener();
  }

  progress(): void {
    this.observer?.onAnswer();
    (this.#timer as { refresh?(): void } | undefined)?.refresh?.();
  }

  uploadProgress(): void {
    this.flowsUntil = now() + UPLOAD_STALL;
  }

  move(error: Error): void {
    if (this.onMove) this.onMove(error);
    else this.fail(error);
  }

  fail(error: unknown): void {
    this.#failure ??= { error };
    this.#abort?.();
    this.#controller?.abort(error);
    this.#detach();
  }

  /** Fails the exchange unless the next thing happens within this time. */
  expect(seconds: number): void {
    clearTimeout(this.#timer);
    if (seconds > LONGEST_TIMER || this.#isClosed) return;
    this.#timer = setTimeout(() => {
      this.fail(new OutcomeUnknown(`${this.node} was silent for ${seconds.toFixed(1)} s`));
    }, seconds * 1000);
    if (this.#isOptional) unref(this.#timer);
  }

  /** Resolves when the head of a successful response has arrived. Throws all others as errors. */
  async send(
    stack: Stack,
    token: string,
    request: HttpRequest,
    patience: number,
  ): Promise<HttpResponse> {
    this.#token = token;
    this.#url = this.node + request.path;
    this.#isUploading = typeof request.body === "object";
    this.#isOptional = request.isOptional ?? false;
    this.expect(patience);
    this.observer?.onWait(this);
    try {
      this.#response = await stack.send(this.node, request, this);
    } catch (error) {
      // The fetch of Next.js throws this to stop prerendering a page, and must get it back.
      if (error instanceof Error && "digest" in error) throw error;
      throw this.#failure ? this.#failure.error : breakdownOf(this.node, error, token);
    } finally {
      this.#endWait();
    }
    this.#isReading = this.#response.text === undefined;
    if (this.#response.status >= 200 && this.#response.status < 300) return this.#response;
    throw refusalOf(this.#url, this.#response, this.#buffered ?? (await this.#text(patience)));
  }

  /** The next piece of the body, or undefined at its end. */
  async read(patience: number): Promise<Uint8Array | undefined> {
    let piece: Uint8Array | undefined;
    this.expect(patience);
    this.observer?.onWait(this);
    try {
      if (!this.#failure) piece = await this.#response?.read();
    } catch (error) {
      this.#failure ??= { error: breakdownOf(this.node, error, this.#token) };
    }
    this.#endWait();
    this.expect(Infinity);
    if (this.#failure) throw this.#failure.error;
    if (!piece) this.#isReading = false;
    return piece;
  }

  async json<Body>(patience: number): Promise<Body> {
    const text = this.#buffered ?? (await this.#text(patience));
    try {
      return JSON.parse(text) as Body;
    } catch {
      throw refusalOf(this.#url, this.#response as HttpResponse, text);
    }
  }

  close(): void {
    this.expect(Infinity);
    this.#isClosed = true;
    // An abort is costly, and needed only while something is under way.
    if (this.#isReading || this.#isUploading) this.fail(new Closed("the request was closed"));
    else this.#detach();
  }

  #endWait(): void {
    this.observer?.onEnd(this);
    if (!this.#failure) this.observer?.onAnswer();
  }

  #detach(): void {
    this.observer?.onEnd(this);
    for (const unlink of this.#links.splice(0)) unlink();
  }

  get #buffered(): string | undefined {
    return this.#failure ? undefined : this.#response?.text;
  }

  async #text(patience: number): Promise<string> {
    const pieces: Uint8Array[] = [];
    for (let piece; (piece = await this.read(patience));) pieces.push(piece);
    utf8 ??= new TextDecoder();
    return pieces.length === 1 ? utf8.decode(pieces[0]) : new Blob(pieces as BlobPart[]).text();
  }
}
