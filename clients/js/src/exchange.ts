import { Closed, OutcomeUnknown } from "./errors.js";
import { breakdownOf, refusalOf } from "./failures.js";
import type { HttpRequest, HttpResponse, Sender, Stack } from "./stack.js";
import { LONGEST_TIMER, now, onAbort } from "./time.js";

const UTF8 = new TextDecoder();

/** One request to one node, and its response. Whoever creates it must close it. */
export class Exchange implements Sender {
  readonly sentAt = now();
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

  /** The cluster's level, if the response names it. It is 0 otherwise. */
  get level(): number {
    return Number(this.#response?.headers.get("insi-level")) || 0;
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
    (this.#timer as { refresh?(): void } | undefined)?.refresh?.();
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
    if (this.#isOptional) (this.#timer as { unref?(): void }).unref?.(); // Browsers lack it.
  }

  /** Resolves when the head of a successful response has arrived. Throws all others as errors. */
  async send(stack: Stack, request: HttpRequest, patience: number): Promise<HttpResponse> {
    this.#url = this.node + request.path;
    this.#isUploading = typeof request.body === "object";
    this.#isOptional = request.isOptional ?? false;
    this.expect(patience);
    try {
      this.#response = await stack.send(this.node, request, this);
    } catch (error) {
      // The fetch of Next.js throws this to stop prerendering a page, and must get it back.
      if (error instanceof Error && "digest" in error) throw error;
      throw this.#failure ? this.#failure.error : breakdownOf(this.node, error);
    }
    this.#isReading = this.#response.text === undefined;
    if (this.#response.status >= 200 && this.#response.status < 300) return this.#response;
    throw refusalOf(this.#url, this.#response, await this.#text(patience));
  }

  /** The next piece of the body, or undefined at its end. */
  async read(patience: number): Promise<Uint8Array | undefined> {
    let piece: Uint8Array | undefined;
    this.expect(patience);
    try {
      if (!this.#failure) piece = await this.#response?.read();
    } catch (error) {
      this.#failure ??= { error: breakdownOf(this.node, error) };
    }
    this.expect(Infinity);
    if (this.#failure) throw this.#failure.error;
    if (!piece) this.#isReading = false;
    return piece;
  }

  async json<Body>(patience: number): Promise<Body> {
    const text = await this.#text(patience);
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

  #detach(): void {
    for (const unlink of this.#links.splice(0)) unlink();
  }

  async #text(patience: number): Promise<string> {
    if (this.#response?.text !== undefined && !this.#failure) return this.#response.text;
    const pieces: Uint8Array[] = [];
    for (let piece; (piece = await this.read(patience));) pieces.push(piece);
    return pieces.length === 1 ? UTF8.decode(pieces[0]) : new Blob(pieces as BlobPart[]).text();
  }
}
