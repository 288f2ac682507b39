// Repeats the calls of a worker's job while a proxy refuses them. No quick check can tell a
// firewall, which refuses one request for ever, from a fault that passes. Only time can.

import type { InsiError } from "../errors.js";
import { isEndpointRefusal, isTransient } from "../net/failures.js";
import { backoff, now, sleep } from "../time.js";
import { NoToken } from "../net/token.js";
import type { Transport } from "../net/transport.js";

/** The seconds for which a refused call is repeated at least. Tests shorten this time. */
export const REFUSAL = { patience: 60 };

export class Refusals {
  /** Once the worker stops, all calls of the job share one timeout of the client. */
  #stopsAt = Infinity;

  constructor(
    readonly transport: Transport,
    readonly lease: number,
    readonly report: (error: InsiError) => void,
  ) {}

  /** Throws a refusal only if a probe has reached a node, after the whole time has passed. */
  async retry<Result>(call: () => Promise<Result>, isStopping: () => boolean): Promise<Result> {
    const patience = Math.max(REFUSAL.patience, this.lease);
    let deadline: number | undefined;
    // The call gets a last attempt after the probe, because the route may have just returned.
    for (let failures = 1, isLast = false; ; failures++) {
      try {
        return await call();
      } catch (error) {
        if (isLast || !this.#mayPass(error)) throw error;
        if (isStopping()) this.#stopsAt = Math.min(this.#stopsAt, now() + this.transport.timeout);
        if (now() >= this.#stopsAt) throw error;
        if (failures === 1) this.report(error);
      }
      if (now() < (deadline ??= now() + patience)) {
        await sleep(backoff(failures, 0.025, REFUSAL.patience / 30), this.transport.closed);
      } else {
        isLast = await this.#probe();
        deadline = undefined;
      }
    }
  }

  #mayPass(error: unknown): error is InsiError {
    return error instanceof NoToken || (isEndpointRefusal(error) && this.transport.mayPass(error));
  }

  /** Whether a pop reaches a node. Every worker may pop, and without a key it takes no job. */
  #probe(): Promise<boolean> {
    return this.transport.write("/queue/pop", {}).then(
      () => true,
      (error: unknown) => !isTransient(error) && !this.#mayPass(error),
    );
  }
}
