// Keeps jobs from a handler that was not written for them.

import { InsiError } from "../errors.js";
import type { Job } from "./job.js";

/** The topics of a queue. */
export interface Topics {
  /** Those that this program names. */
  own: readonly string[];
  readStored: () => Promise<readonly string[]>;
}

/** The seconds in which a worker of another version may take the job. */
const FOREIGN_PAUSE = 10;

const FAN_OUT =
  "the job belongs to a fanOut, which 2.0.0 does not run; " +
  "let all fan-outs end with workers of 1.3.0, and replace them by batches";

const covers = (patterns: readonly string[], topic: string) =>
  patterns.some((one) => (one.endsWith("*") ? topic.startsWith(one.slice(0, -1)) : one === topic));

function foreignTopic(job: Job, { own }: Topics): string | undefined {
  try {
    const topic = own.length > 0 ? job.event.topic : undefined;
    return topic && !covers(own, topic) ? topic : undefined;
  } catch {
    return undefined; // The job was pushed.
  }
}

/** Fails or postpones a job that the handler must not get. Returns undefined for any other job. */
export function turnAway(
  job: Job,
  topics: Topics,
  report: (error: unknown, job: Job) => void,
): Promise<void> | undefined {
  function settle(reason: string, isFinal: boolean): Promise<void> {
    report(new InsiError(`${isFinal ? "failing" : "postponing"} the job: ${reason}`), job);
    return isFinal ? job.fail(reason) : job.postpone(FOREIGN_PAUSE);
  }
  if ("insi-part" in job.headers || "insi-parts" in job.headers) return settle(FAN_OUT, true);
  const topic = foreignTopic(job, topics);
  if (topic === undefined) return undefined;
  const reason = `this worker's topics lack '${topic}'`;
  return topics
    .readStored()
    .catch(() => [topic]) // In doubt, the job stays.
    .then((stored) =>
      covers(stored, topic)
        ? settle(`${reason}; if no worker needs it, name it in removeTopics`, false)
        : settle(reason, true),
    );
}
