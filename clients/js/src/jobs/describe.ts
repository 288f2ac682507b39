// Fits anything that can be thrown into the KiB that a job keeps of its error.

import { errorsIn } from "../suppressed.js";

const MOST_BYTES = 1024;
const SHORTEST_MESSAGE = 256;
const LONGEST_CAUSE = 200;

/** Two errors of this length fit into one cause. */
const SHARE_OF_CAUSE = 85;

/** Causes may form a cycle. */
const DEEPEST_CAUSE = 32;

const FOREIGN_FRAME = /node_modules|[( ]node:|\((<anonymous>|index \d+)\)/;

const sizeOf = (text: string) => new TextEncoder().encode(text).length;

/** Cuts a text to `size` bytes, between two characters. */
function cut(text: string, size: number): string {
  const bytes = new Uint8Array(size);
  const { written } = new TextEncoder().encodeInto(text, bytes);
  return new TextDecoder().decode(bytes.subarray(0, written));
}

function ownText(error: unknown): string {
  const text = String(error);
  return text === "[object Object]" ? JSON.stringify(error) : text;
}

/** A SuppressedError gets one line for its first two errors, each with up to `share` bytes. */
function textOf(error: unknown, share: number): string {
  const errors = errorsIn(error);
  if (errors.length === 1) return ownText(errors[0]);
  const texts = errors.slice(0, 2).map((one) => cut(ownText(one), share).replaceAll("\n", " "));
  return texts.join("; then in its cleanup: ");
}

/** Lines for the direct cause and the deepest one. An AggregateError leads to its first member. */
function causesOf(error: unknown): string {
  const chain: unknown[] = [];
  while (chain.length < DEEPEST_CAUSE) {
    const { cause, errors } = error as { cause?: unknown; errors?: unknown };
    error = cause ?? (Array.isArray(errors) ? errors[0] : undefined);
    if (error === undefined || error === null) break;
    chain.push(error);
  }
  chain.splice(1, chain.length - 2);
  return chain
    .map((cause) => `\nCaused by: ${cut(textOf(cause, SHARE_OF_CAUSE), LONGEST_CAUSE)}`)
    .join("");
}

/** `step` is the one whose error this is. The console looks for its line. */
export function describe(error: unknown, step?: string): string {
  const line = step ? `\nIn step '${cut(step, LONGEST_CAUSE).replaceAll("\n", " ")}'` : "";
  return describeIn(MOST_BYTES - sizeOf(line), error) + line;
}

/** The text, the causes, the user's own frame, and the innermost others that fit in `most` bytes. */
function describeIn(most: number, error: unknown): string {
  let text = "an error without a text";
  let frames: string[] = [];
  let causes = "";
  try {
    text = textOf(error, SHORTEST_MESSAGE);
    const [first] = errorsIn(error);
    // Only V8 begins a stack with the error's text. All put the innermost frame first.
    const { stack = "" } = first as Error;
    frames = stack
      .split("\n")
      .flatMap((line) => (/^\s+at |@.*:\d+$/.test(line) ? `\n${line}` : []));
    causes = causesOf(first);
  } catch {
    // A faulty error must not prevent the nack.
  }
  if (!causes && sizeOf(text.split("\n", 1).join()) >= most) return cut(text, most);
  // Programs may parse the text, so it yields to the rest only if it must be cut anyway.
  const textBytes = sizeOf(text) <= most ? sizeOf(text) : SHORTEST_MESSAGE;
  causes = cut(causes, most - textBytes);
  let space = most - sizeOf(causes);
  const own = frames.findIndex(
    (frame) => !FOREIGN_FRAME.test(frame) && sizeOf(frame) <= space - textBytes,
  );
  space -= sizeOf(frames[own] ?? "");
  text = cut(text, space);
  space -= sizeOf(text);
  const kept = frames.filter((frame, at) => at === own || (space -= sizeOf(frame)) >= 0);
  return text + kept.join("") + causes;
}
