// metrics.js - reads the text of GET /metrics, and derives rates and latencies from two readings.

/** @typedef {{name: string, labels: Record<string, string>, value: number}} Sample */

/**
 * @typedef {object} Call
 * @property {string} name
 * @property {number} requests per second
 * @property {number} refused per second, with 4xx
 * @property {number} failed per second, with 5xx
 * @property {[bound: number, requests: number][]} buckets cumulative, by seconds
 */

export class Reading {
  at = performance.now();
  /** @type {Map<string, Sample>} by name and labels, as the text has them */
  #samples = new Map();

  /** @param {string} text */
  constructor(text) {
    // The name of a queue may hold what `^` and `$` would take for the end of a line.
    for (const [, series, name, value] of text.matchAll(/\ninsi_((\w+)[^\n]*) (\S+)(?=\n)/g)) {
      const pairs = [...series.matchAll(/(\w+)="([^"]*)"/g)].map((match) => match.slice(1));
      this.#samples.set(series, { name, labels: Object.fromEntries(pairs), value: Number(value) });
    }
  }

  /** @param {string} series without `insi_`, such as `map_bytes{worker="storage"}` */
  value(series) {
    return this.#samples.get(series)?.value;
  }

  /** @param {string} name */
  all(name) {
    return [...this.#samples.values()].filter((sample) => sample.name === name);
  }

  /**
   * Returns the calls since an earlier reading, the busiest first.
   * @param {Reading} earlier
   */
  callsSince(earlier) {
    const seconds = (this.at - earlier.at) / 1000;
    /** @type {Record<string, Call>} */
    const calls = {};
    for (const [series, { labels, value }] of this.#samples) {
      const rate = (value - (earlier.value(series) ?? 0)) / seconds;
      if (!labels.route || !(rate > 0)) continue; // Counters fall when the node restarts.
      const name = labels.method ? `${labels.method} ${labels.route}` : "(unknown calls)";
      const call = (calls[name] ??= { name, requests: 0, refused: 0, failed: 0, buckets: [] });
      if (labels.le) call.buckets.push([Number(labels.le.replace("Inf", "Infinity")), rate]);
      if (labels.status) call.requests += rate;
      if (labels.status?.startsWith("4")) call.refused += rate;
      if (labels.status?.startsWith("5")) call.failed += rate;
    }
    return Object.values(calls).sort((a, b) => b.requests - a.requests);
  }
}

/**
 * Returns the seconds within which this share of the requests was answered, or null if that is
 * beyond the histogram.
 * @param {Call} call @param {number} share
 */
export function quantile({ buckets }, share) {
  const all = buckets.at(-1)?.[1] ?? 0;
  return buckets.find(([bound, within]) => bound < Infinity && within >= share * all)?.[0] ?? null;
}
