// tests/clients/test_js.py runs these tests, and names a node in INSI_ENDPOINT and INSI_API_KEY.
import { once } from "node:events";
import { createServer, type RequestListener, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

import { connect, type Client, type ConnectOptions } from "insi";
import { onTestFinished, vi } from "vitest";

/** A client that is closed after the test. */
export function client(options?: ConnectOptions): Client {
  const db = connect(options);
  onTestFinished(() => db.close());
  return db;
}

/** The URL of a server that plays a node until the end of the test. */
export async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export function refuse(response: ServerResponse, status: number, type: string): void {
  response.writeHead(status).end(JSON.stringify({ error_type: type }));
}

/** A promise, and the function that resolves it. */
export function latch(): [Promise<void>, () => void] {
  let open!: () => void;
  return [new Promise((resolve) => (open = resolve)), open];
}

/** Lets the timers of exactly this many seconds fire at once, and counts those that have fired. */
export function shortenTimers(seconds: number): { count: number } {
  const [fired, start] = [{ count: 0 }, globalThis.setTimeout];
  const spy = vi.spyOn(globalThis, "setTimeout").mockImplementation((task, delay, ...more) => {
    const rest: unknown[] = more;
    if (delay !== seconds * 1000) return start(task, delay, ...rest);
    return start(() => {
      fired.count++;
      task(...rest);
    });
  });
  onTestFinished(() => spy.mockRestore());
  return fired;
}
