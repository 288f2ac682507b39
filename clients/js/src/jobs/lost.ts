// The results of steps as JSON. A step may return what JSON would empty, such as the Response of a
// `fetch` that nobody reads. That is stored as `{"#lost":TYPE}`, and throws when it is read.

import { fromJson, toJson } from "../json.js";
import { tagOf } from "../options.js";

const LOST = "#lost";

/** A step has returned a Response of 400 or more. That is its error, because `fetch` throws none. */
export class BadStatus extends Error {}

/** Throws BadStatus, or a TypeError for what cannot be stored. */
export function writeResult(result: unknown): string {
  return toJson(result, (type, value) => {
    const { status } = value as Response;
    if (tagOf(value) === "Response" && status >= 400) {
      const advice = "if that is no failure, return the status";
      throw new BadStatus(`the step has returned a Response with the status ${status}; ${advice}`);
    }
    return { [LOST]: type };
  });
}

export function readResult(text: string): unknown {
  const result = fromJson(text);
  return text.includes(`{"${LOST}":`) ? revive(result) : result;
}

function revive(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  const members = value as Record<string, unknown>;
  if (typeof members[LOST] === "string") return unreadable(members[LOST]);
  for (const [name, member] of Object.entries(members)) members[name] = revive(member);
  return members;
}

function unreadable(type: string): object {
  function refuse(): never {
    throw new TypeError(`a step cannot store the type ${type}; return the fields that you need`);
  }
  /** A handler or an outer step may return it unread, and is then checked for these members. */
  function get(_: object, name: string | symbol): unknown {
    if (name === "toJSON") return () => ({ [LOST]: type });
    return typeof name === "symbol" || name === "then" || name === "next" ? undefined : refuse();
  }
  return new Proxy({}, { get, has: refuse, ownKeys: refuse, getPrototypeOf: refuse });
}
