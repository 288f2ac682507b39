// Follows a stream of Server-Sent Events from node to node.

import { fromJson } from "./json.js";
import { Attempts } from "./net/attempts.js";
import { AuthenticationFailed, BadResponse, InsiError, Unavailable } from "./errors.js";
import { Exchange } from "./net/exchange.js";
import { isEndpointRefusal } from "./net/failures.js";
import { backoff, now, Scope, sleep } from "./time.js";
import { NoToken, SignedOut } from "./net/token.js";
import { withQuery, type Query, type Transport } from "./net/transport.js";

export interface StreamOptions {
  /** The cursor after which to resume. */
  after?: string | undefined;
  /** Ends the iteration, without an error. */
  signal?: AbortSignal | undefined;
}

/** The lines up to an empty one. */
interface Block {
  id?: string;
  data?: string;
}

/** The seconds between two pings. A stream is dead when two are missing, and a second more. */
const PING = 2;

/** The seconds for which a stream replaces refused tokens. They may be a proxy's error texts. */
const TOKEN_PATIENCE = 60;

/** JSON among these asks for a refusal as an error, not as the empty stream of an EventSource. */
const ACCEPT = "text/event-stream, application/json";

async function* blocksOf(exchange: Exchange, silence: number): AsyncGenerator<Block, void> {
  const decoder = new TextDecoder();
  let block: Block = {};
  let begun = "";
  for (let piece; (piece = await exchange.read(silence));) {
    const lines = decoder.decode(piece, { stream: true }).split("\n");
    lines[0] = begun + (lines[0] ?? "");
    begun = lines.pop() ?? "";
    for (const line of lines) {
      const field = /^(id|data): ?/.exec(line);
      if (field) block[field[1] as keyof Block] = line.slice(field[0].length);
      if (line) continue;
      yield block;
      block = {};
    }
  }
}

/**
 * The items of a subscription or a watch, for one `for await` loop. It connects with the first
 * `next()` or `ready()`. From then on it outlasts any outage, and resumes where it left off.
 *
 * `signal`, `break` and `close()` end it without an error. It throws if no node accepts it within
 * `timeout` at first, or if its API key stops being valid.
 */
export class Stream<Item> implements AsyncIterableIterator<Item>, AsyncDisposable {
  readonly #stop = new AbortController();
  readonly #items: AsyncGenerator<Item | undefined, void>;
  #opened: Promise<unknown> | undefined;
  #cursor: string | undefined;
  #isConnected = false;

  /** @internal */
  constructor(
    transport: Transport,
    path: string,
    query: Query,
    options: StreamOptions,
    parse: (frame: never, cursor: string | undefined) => Item,
  ) {
    this.#cursor = options.after;
    this.#items = this.#follow(transport, path, query, options.signal, parse);
  }

  /** Where to resume after the items so far. It also advances while the stream is quiet. */
  get cursor(): string | undefined {
    return this.#cursor;
  }

  /** Whether a node is serving the stream now. It is false while the stream reconnects. */
  get connected(): boolean {
    return this.#isConnected;
  }

  /** Resolves when a node has accepted the stream. It misses nothing that happens afterwards. */
  async ready(): Promise<this> {
    await (this.#opened ??= this.#items.next());
    return this;
  }

  async next(): Promise<IteratorResult<Item, void>> {
    await this.ready();
    return this.#items.next() as Promise<IteratorResult<Item, void>>;
  }

  /** Ends the stream, even while a `next()` is waiting. */
  async return(): Promise<IteratorResult<Item, void>> {
    this.#stop.abort();
    await this.#items.return();
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  /** Yields undefined once, when the first node has accepted the stream, and then the items. */
  async *#follow(
    transport: Transport,
    path: string,
    query: Query,
    signal: AbortSignal | undefined,
    parse: (frame: never, cursor: string | undefined) => Item,
  ): AsyncGenerator<Item | undefined, void> {
    transport.closed.throwIfAborted();
    const scope = new Scope(transport.closed, signal, this.#stop.signal);
    const isOver = () => scope.signal.aborted;
    const deadline = now() + transport.timeout;
    let wasOpen = false;
    let attempts = new Attempts(transport.nodes); // since the last connection
    let isReported = false;
    let renewal = transport.newRenewal(); // since the last connection, too
    let refusedAt: number | undefined; // since when nodes refuse the function's new tokens
    try {
      for (let failures = 1; !isOver(); failures++) {
        const renewed = transport.tokenSource?.renewed;
        const exchange = new Exchange(attempts.choose(transport.home), scope.signal, renewed);
        exchange.mayMove = (node) => !attempts.movedFrom.has(node);
        try {
          await renewal?.ready(scope.signal);
          const target = withQuery(path, { ...query, ping: PING, after: this.#cursor });
          let count = 0;
          for await (const { id, data } of connect(transport, exchange, target)) {
            this.#isConnected = true;
            // The first block proves little, since a node may end each stream right after it.
            if (++count > 1) failures = 1;
            const cursor = id === undefined ? this.#cursor : id || undefined;
            if (data === undefined) this.#cursor = cursor;
            if (!wasOpen) {
              wasOpen = true;
              yield undefined;
            }
            if (isOver()) return;
            this.#cursor = cursor;
            if (data !== undefined) yield parse(fromJson(data) as never, cursor);
          }
        } catch (error) {
          if (this.#isConnected) {
            [attempts, isReported] = [new Attempts(transport.nodes), false];
            [renewal, refusedAt] = [transport.newRenewal(), undefined];
          }
          const wasConnected = this.#isConnected;
          this.#isConnected = false;
          if (isOver()) return;
          if (error instanceof SignedOut) throw error;
          if (renewed?.aborted && error === renewed.reason) continue;
          if (renewal?.follows(error, false)) continue;
          if (renewal && (error instanceof NoToken || error instanceof AuthenticationFailed)) {
            refusedAt = error instanceof NoToken ? undefined : (refusedAt ?? now());
            const end = Math.min(
              (refusedAt ?? Infinity) + TOKEN_PATIENCE,
              wasOpen ? Infinity : deadline,
            );
            if (now() >= end) throw error;
            if (refusedAt !== undefined) {
              renewal.refuse();
              transport.leave(exchange.node, error); // only this node may refuse it
            }
            if (!isReported) transport.report(error, `stream ${withQuery(path, query)}`);
            isReported = true;
            await sleep(Math.min(backoff(failures, 0.1, 5), end - now()), scope.signal);
            continue;
          }
          if (!wasConnected) attempts.add(exchange.node, error);
          if (!isEndpointRefusal(error) && !transport.mayPass(error)) throw error;
          transport.leave(exchange.node, error);
          const refusal = attempts.finalRefusal(transport.wasServed);
          // eslint-disable-next-line @typescript-eslint/no-unsafe-never -- mayPass narrows too much
          if (refusal && !transport.mayPass(refusal)) throw refusal as InsiError;
          if (refusal && !isReported) transport.report(refusal, `stream ${withQuery(path, query)}`);
          isReported ||= refusal !== undefined;
          const pause = transport.pause(error, failures);
          if (!wasOpen && now() + pause >= deadline) throw refusal ?? nothingWritten(error);
          await sleep(pause, scope.signal);
        } finally {
          exchange.close();
        }
      }
    } finally {
      scope.detach();
    }
  }
}

/** The blocks of one connection. Its end is an error. */
async function* connect(transport: Transport, exchange: Exchange, path: string) {
  const { node } = exchange;
  const request = { method: "GET", path, headers: { accept: ACCEPT } };
  const { headers } = await transport.start(exchange, request, transport.patience);
  if (!headers.get("content-type")?.startsWith("text/event-stream")) {
    throw new BadResponse(`the response of ${node} is not a stream of an INSI server`);
  }
  transport.noteServed();
  exchange.observer = undefined; // A node that is cut off from its peers still sends pings.
  let isAccepted = false;
  for await (const block of blocksOf(exchange, 2 * PING + 1)) {
    isAccepted ||= block.id !== undefined || block.data !== undefined;
    if (isAccepted) yield block;
  }
  throw new Unavailable(`${node} has ${isAccepted ? "ended" : "refused"} the stream`);
}

function nothingWritten(error: InsiError): InsiError {
  return error instanceof Unavailable ? error : new Unavailable(error.message, { cause: error });
}
