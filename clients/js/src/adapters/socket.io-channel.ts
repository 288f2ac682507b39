// Connects one Socket.IO server with the others. All its namespaces share one subscription, one
// heartbeat and one list of members.
//
// All servers see the topic in one order. So a request must be answered by those that were members
// when it came back to its sender, and it fails if it does not come back. Only a server that knows
// of no other one answers by itself then.

import { withoutStatus } from "./adapter.js";
import { Closed, InsiError, Unavailable } from "../index.js";
import type { Client, Gap, TopicEvent } from "../index.js";
import { Members, type Timing } from "./socket.io-members.js";
import { Assembler, decode, Type } from "./socket.io-messages.js";
import type { Content, Data, Message } from "./socket.io-messages.js";
import { Outbox } from "./socket.io-outbox.js";
import { backoff, LONGEST_TIMER, now, sleep, unref } from "../time.js";
import { inBackground } from "../net/tracer.js";

/** Handles the messages for one namespace. */
export type Receiver = (message: Message) => void;

interface Request {
  /** The message's place in the topic, once it has come back. */
  position?: number;
  answered: Set<string>;
  onResponse: (data: Data) => void;
  resolve: () => void;
  reject: (error: unknown) => void;
  /** Called when the members' clock has advanced. */
  onTick?: () => void;
}

/** The least milliseconds for a request without a timeout, however short `heartbeatTimeout` is. */
const SHORTEST_WAIT = 7000;

/** The heartbeats by which such a request outlasts the wait for a silent server. */
const SPARE_BEATS = 5;

const RESPONSES: number[] = [
  Type.FETCH_SOCKETS_RESPONSE,
  Type.SERVER_SIDE_EMIT_RESPONSE,
  Type.BROADCAST_CLIENT_COUNT,
  Type.NO_NAMESPACE,
];

const randomId = () => crypto.randomUUID().slice(-17).replace("-", "");

export class Channel {
  readonly #uid = randomId();
  readonly #receivers = new Map<string, Receiver>();
  readonly #requests = new Map<string, Request>();
  /** For each broadcast that collects acknowledgements, the function that takes them. */
  readonly #acks = new Map<string, (message: Message) => void>();
  /** The writes and requests that `leave` waits for. */
  readonly #pending = new Set<Promise<unknown>>();
  readonly #members: Members;
  readonly #outbox: Outbox;
  readonly #assembler = new Assembler();
  readonly #stop = new AbortController();
  /** This signal aborts once all members are known. */
  readonly #meeting = new AbortController();
  readonly #startedAt = now();
  /** The number of messages so far. Indexes would not do, because a restore rewinds them. */
  #position = 0;
  /** The number of the last heartbeat, and what that was when the clock last advanced. */
  #beat = 0;
  #countedBeat: number | undefined;
  #isFailing = false;
  /** Whether it has reported a silence since its last heartbeat came back. */
  #isSilenceReported = false;

  constructor(
    readonly client: Client,
    readonly topic: string,
    readonly timing: Timing,
    readonly report: (error: unknown) => void,
  ) {
    this.#members = new Members(this.#uid, timing);
    this.#outbox = new Outbox(client, topic, this.#uid);
    void inBackground(client.context.transport.tracer, () => this.#listen(this.#stop.signal));
  }

  /** Whether a namespace still uses it. After the last one, it is closed for good. */
  get isOpen(): boolean {
    return this.#receivers.size > 0;
  }

  join(nsp: string, receiver: Receiver): void {
    this.#receivers.set(nsp, receiver);
  }

  async leave(nsp: string, receiver: Receiver): Promise<void> {
    if (this.#receivers.get(nsp) !== receiver) return;
    this.#receivers.delete(nsp);
    if (this.isOpen) return;
    this.send({ type: Type.ADAPTER_CLOSE });
    // Handlers of `disconnect` may have asked who is left.
    await Promise.allSettled(this.#pending);
    this.#stop.abort();
    for (const request of this.#requests.values()) {
      this.#endUnheard(request, new Closed("the server is closed"));
    }
  }

  send(content: Content): void {
    this.#publish(content).catch(this.report);
  }

  respond({ data }: Message, type: number, fields: Data = {}): void {
    this.send({ type, data: { ...fields, requestId: data?.requestId } });
  }

  /**
   * Resolves when each other server has answered or is gone, and rejects after `timeout` ms.
   * Until that time, `onAck` gets the acknowledgements of the servers that have answered.
   * Without a timeout, it outlasts the wait for a silent server.
   */
  request(
    content: Content & { nsp: string },
    timeout: number | undefined,
    onResponse: (data: Data) => void,
    onAck?: (packet: unknown) => void,
  ): Promise<void> {
    const [requestId, answered] = [randomId(), new Set<string>()];
    const wait = timeout ?? this.#defaultWait;
    if (onAck) {
      this.#acks.set(requestId, ({ uid, data }) => answered.has(uid) && onAck(data?.packet));
      unref(setTimeout(() => this.#acks.delete(requestId), wait));
    }
    let timers: ReturnType<typeof setTimeout>[] = [];
    const outcome = new Promise<void>((resolve, reject) => {
      const request: Request = { answered, onResponse, resolve, reject };
      if (this.#stop.signal.aborted) {
        this.#endUnheard(request, new Closed("the server is closed"));
        return;
      }
      this.#requests.set(requestId, request);
      const expire = () => reject(this.#timeoutOf(request));
      const timer = setTimeout(expire, wait);
      // Socket.IO has its own timer for acknowledgements, so the only server must answer sooner.
      timers = [timer, setTimeout(() => this.#isAlone && resolve(), wait / 2)];
      if (timeout === undefined) {
        // Silence is measured by the members' clock, which is slow on a busy server.
        const began = this.#members.clock;
        request.onTick = () =>
          this.#members.clock - began >= this.#defaultWait ? expire() : timer.refresh();
      }
      this.#publish({ ...content, data: { ...content.data, requestId } }).catch(
        (error: unknown) => {
          this.report(error);
          this.#endUnheard(request, withoutStatus(error));
        },
      );
    }).finally(() => {
      timers.forEach(clearTimeout);
      this.#requests.delete(requestId);
    });
    return this.#track(outcome);
  }

  /** The number of other servers. A server that has just started waits up to `timeout` ms. */
  async count(timeout = this.#defaultWait): Promise<number> {
    if (this.isOpen) await sleep(timeout / 1000, this.#meeting.signal);
    return this.#members.of().length;
  }

  get #defaultWait(): number {
    const wait = this.#members.longestTimeout + SPARE_BEATS * this.timing.interval;
    return Math.min(Math.max(wait, SHORTEST_WAIT), LONGEST_TIMER * 1000);
  }

  get #isAlone(): boolean {
    return this.#members.isComplete && this.#members.of().length === 0;
  }

  #publish(content: Content): Promise<number> {
    return this.#track(this.#outbox.send(content));
  }

  #track<Result>(work: Promise<Result>): Promise<Result> {
    const forget = () => this.#pending.delete(work);
    this.#pending.add(work);
    work.then(forget, forget);
    return work;
  }

  #missing({ position, answered }: Request): number | undefined {
    if (position === undefined || !this.#members.isComplete) return undefined;
    return this.#members.of(position).filter((uid) => !answered.has(uid)).length;
  }

  /** Ends a request that can get no response. The only server needs none. */
  #endUnheard({ resolve, reject }: Request, error: unknown): void {
    if (this.#isAlone) resolve();
    else reject(error);
  }

  #timeoutOf(request: Request): Error {
    const missing = this.#missing(request);
    const cause = missing ? `missing ${missing} responses` : "the other servers cannot be reached";
    return new Unavailable(`timeout reached: ${cause}`);
  }

  /** Completes what has waited for a change of the members. */
  #review(requests: Iterable<Request> = this.#requests.values()): void {
    if (this.#members.isComplete && !this.#meeting.signal.aborted) this.#meeting.abort();
    for (const request of requests) if (this.#missing(request) === 0) request.resolve();
  }

  #heartbeat(): Content {
    const [{ timeout }, process] = [this.timing, this.#members.ownProcess];
    return { type: Type.HEARTBEAT, data: { beat: ++this.#beat, timeout, process } };
  }

  readonly #pulse = (): void => {
    if (!this.isOpen && this.#requests.size === 0) return;
    this.#outbox.sendHeartbeat(this.#heartbeat(), this.#stop.signal).then(
      (isSent) => (this.#isFailing &&= !isSent),
      (error: unknown) => {
        if (!this.#isFailing && this.isOpen) this.report(error);
        this.#isFailing = true;
      },
    );
  };

  /** The others cannot tell a silent server from a killed one, so only this one can warn. */
  #reportSilence(): void {
    const effect = "so the others may have left it out of requests; raise heartbeatTimeout";
    if (!this.#isSilenceReported)
      this.report(new InsiError(`this server has counted as gone, ${effect}`));
    this.#isSilenceReported = true;
  }

  /** A server that starts during an outage has no caller to fail, so it keeps trying. */
  async #listen(signal: AbortSignal): Promise<void> {
    // The others count on this server from its first heartbeat on, so the stream begins there.
    const index = await this.#publish(this.#heartbeat()).catch(this.report);
    let after = index ? String(index - 1) : undefined;
    for (let failures = 1; !signal.aborted; failures++) {
      const events = this.client.subscribe(this.topic, { after, signal });
      let timer;
      try {
        await events.ready();
        unref((timer = setInterval(this.#pulse, this.timing.interval)));
        for await (const event of events) this.#deliver(event);
        return;
      } catch (error) {
        this.report(error);
        if (error instanceof Closed) return;
        after = events.cursor;
      } finally {
        clearInterval(timer);
      }
      await sleep(backoff(failures, 1, 10), signal);
    }
  }

  #deliver(event: TopicEvent | Gap): void {
    try {
      if (event.type === "gap") {
        this.#members.doubt();
        throw new InsiError("broadcasts may be lost; see events.retention");
      }
      const piece = decode(event.data);
      this.#members.hear(piece, ++this.#position);
      const message = this.#assembler.add(piece);
      if (message?.uid === this.#uid) this.#onEcho(message, event);
      else if (message) this.#onMessage(message);
    } catch (error) {
      this.report(error);
    }
  }

  #onEcho({ data }: Message, event: TopicEvent): void {
    const request = this.#requests.get(data?.requestId ?? "");
    if (request) {
      request.position = this.#position;
      this.#review([request]);
    } else if (data?.beat && this.#countedBeat === undefined) {
      this.#countedBeat = this.#beat;
      void this.#recall(event);
    } else if (data?.beat && data.beat > (this.#countedBeat ?? 0)) {
      // The heartbeats that have piled up in an outage count as one.
      this.#countedBeat = this.#beat;
      this.#isSilenceReported = false;
      for (const gone of this.#members.tick()) this.send({ type: Type.GONE, data: { gone } });
      this.#assembler.expire();
      this.#review();
      for (const { onTick } of this.#requests.values()) onTick?.();
    }
  }

  async #recall(first: TopicEvent): Promise<void> {
    const wasLate = (now() - this.#startedAt) * 1000 > this.timing.interval;
    await this.#members.recall(this.client, first, wasLate, this.#stop.signal).catch(this.report);
    this.#review();
  }

  #onMessage(message: Message): void {
    const { uid, type, nsp, data = {} } = message;
    const { requestId = "" } = data;
    if (RESPONSES.includes(type)) {
      const request = this.#requests.get(requestId);
      if (!request) return;
      request.answered.add(uid);
      if (type !== Type.NO_NAMESPACE) request.onResponse(data);
      this.#review([request]);
    } else if (type === Type.BROADCAST_ACK) {
      this.#acks.get(requestId)?.(message);
    } else if (type === Type.ADAPTER_CLOSE) {
      this.#review();
    } else if (type === Type.GONE) {
      if (data.gone === this.#uid) this.#reportSilence();
    } else if (nsp !== undefined) {
      const receiver = this.#receivers.get(nsp);
      if (receiver) receiver(message);
      else if (requestId) this.respond(message, Type.NO_NAMESPACE);
    }
  }
}
