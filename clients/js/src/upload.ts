// The stream of an upload. It is sent whole, or the upload fails.

import type { Exchange } from "./net/exchange.js";
import { isBytes } from "./value.js";

/** The bytes a second below which a node ends an upload. */
export const SLOWEST_UPLOAD = 64 * 1024;

type Stream = ReadableStream<Uint8Array> | AsyncIterable<Uint8Array>;

/** What an upload needs of a Readable. Browsers load this file, too. */
interface NodeStream {
  on(event: string, listener: (chunk: Uint8Array) => void): unknown;
  off(event: string, listener: (chunk: Uint8Array) => void): unknown;
  listenerCount(event: string): number;
  readableDidRead: boolean;
  readableEnded: boolean;
  readableFlowing: boolean | null;
}

/** The streams that uploads hold, or have read. */
const spent = new WeakSet<Stream>();

const ignore = () => undefined;
const alreadyRead = () => new TypeError("something else has read this stream; open it again");

/** Whether anything has read from the stream. Only a Response shows that, by refusing it. */
function isDisturbed(stream: ReadableStream<Uint8Array>): boolean {
  try {
    return new Response(stream).bodyUsed;
  } catch {
    return true;
  }
}

function hasFlowed(stream: NodeStream): boolean {
  const flows = stream.readableFlowing === true || stream.listenerCount("data") > 0;
  return stream.readableDidRead && (flows || stream.readableEnded);
}

/** Holds a stream until `close`. It reads that only when the HTTP stack asks for more. */
export class Upload {
  state: "unread" | "begun" | "ended" = "unread";
  readonly #stream: Stream;
  readonly #node: NodeStream | undefined;
  readonly #source: Pick<AsyncIterator<Uint8Array, unknown>, "next" | "return">;
  /** The program has read the start. The rest is the blob, unless nothing is left. */
  readonly #isRest: boolean;
  #taken = 0;
  /** The bytes that all readers of a Node.js stream have taken. */
  #emitted = 0;
  readonly #count = (chunk: Uint8Array) => (this.#emitted += chunk.length);

  constructor(stream: Stream) {
    const node = "readableFlowing" in stream ? (stream as unknown as NodeStream) : undefined;
    if (spent.has(stream) || (node && hasFlowed(node))) throw alreadyRead();
    [this.#stream, this.#node] = [stream, node];
    if ("getReader" in stream) {
      this.#isRest = isDisturbed(stream);
      const reader = stream.getReader(); // Safari cannot iterate over a stream.
      const cancel = () => reader.cancel().then((value) => ({ done: true as const, value }));
      this.#source = { next: () => reader.read(), return: cancel };
    } else {
      this.#isRest = node?.readableDidRead ?? false;
      this.#source = stream[Symbol.asyncIterator]();
    }
    if (node || "getReader" in stream || "next" in stream) spent.add(stream);
    node?.on("error", ignore); // The next read throws it.
    node?.on("readable", ignore); // Other listeners then get each chunk when the upload does.
    node?.on("data", this.#count);
  }

  /** The body for one attempt. The time that the source takes does not count against the node. */
  body(exchange: Exchange, patience: number): ReadableStream<Uint8Array> {
    const pull = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
      if (exchange.isClosed) return;
      this.state = "begun";
      exchange.expect(Infinity);
      try {
        const chunk = await this.#read();
        if (chunk) controller.enqueue(chunk);
        else controller.close();
        exchange.expect(patience + (chunk?.length ?? 0) / SLOWEST_UPLOAD);
      } catch (error) {
        exchange.fail(error);
      }
    };
    return new ReadableStream({ pull }, { highWaterMark: 0 });
  }

  async #read(): Promise<Uint8Array | undefined> {
    const next = await this.#source.next();
    if (next.done) {
      if (this.#emitted > this.#taken || (this.#isRest && !this.#taken)) throw alreadyRead();
      this.state = "ended";
      return undefined;
    }
    if (!isBytes(next.value)) throw new TypeError("the stream of a blob must yield Uint8Arrays");
    this.#taken += next.value.length;
    return new Uint8Array(next.value); // The source may fill its buffer again.
  }

  /** Lets the source free what it holds. It may be stuck in a read, so nobody waits for it. */
  close(): void {
    this.#node?.off("data", this.#count);
    this.#node?.off("readable", ignore);
    // An unread stream can be uploaded again. A web stream is cancelled: it may hold a connection.
    if (this.state === "unread" && !("getReader" in this.#stream)) spent.delete(this.#stream);
    else if (this.state !== "ended") Promise.resolve(this.#source.return?.()).catch(ignore);
  }
}
