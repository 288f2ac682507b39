// Keeps a node's addresses through an outage of DNS. Idle connections close between the renewals of
// a lock or a job, so each renewal would need a name server.

/// <reference types="node" />

import dns from "node:dns";
import type { LookupFunction } from "node:net";

import { now } from "../time.js";

/** A lookup that takes longer is waiting for a name server. */
const PROMPT_MS = 500;

/** Seconds after a node's last response. Later its addresses may belong to somebody else. */
const KEPT_FOR = 60;

/** The lookups of one host name. */
export class Lookup {
  #last: [address: string | dns.LookupAddress[], family: number] | undefined;
  #usedAt = -Infinity;

  /** The node has answered. */
  readonly noteUse = (): void => {
    this.#usedAt = now();
  };

  /** The node has not answered, so it may have left its addresses. */
  readonly forget = (): void => {
    this.#usedAt = -Infinity;
  };

  readonly lookup: LookupFunction = (host, options, callback) => {
    let isAnswered = false;
    const answer: typeof callback = (...outcome) => {
      if (isAnswered) return;
      isAnswered = true;
      callback(...outcome);
    };
    const fallBack = () => {
      if (this.#last && now() < this.#usedAt + KEPT_FOR) answer(null, ...this.#last);
    };
    const timer = setTimeout(fallBack, PROMPT_MS).unref();
    dns.lookup(host, options, (error, ...found) => {
      clearTimeout(timer);
      // An outage also gives ENOTFOUND, if nsswitch.conf has a source after dns.
      if (error) fallBack();
      else this.#last = found;
      answer(error, ...found);
    });
  };
}
