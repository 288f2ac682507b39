// The values and results of jobs. Text and bytes stay as they are, and objects become JSON.

import { fromJson, toJson } from "../json.js";
import { tagOf } from "../options.js";
import { Entry, isBytes, Payload, type Value } from "../value.js";

/** The data of a queue without a type. With `unknown`, a typed queue fits no method of `Tx`. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- see above
export type Untyped = any;

/** Text, bytes, or an object or array, which is stored as JSON. */
export type JobValue = Value | object;

/** What a queue of this type takes. */
export type Pushed<Data> = unknown extends Data ? JobValue : Data;

const isStructure = (json: string) => /^[ \t\r\n]*[[{]/.test(json);

/** What is stored for a job. Throws a TypeError for what `data` could not give back. */
export function jobValue(given: unknown): Value {
  if (typeof given === "string" || isBytes(given)) return given;
  if (given instanceof Payload) throw new TypeError("a job takes the value of an entry or job");
  const json = ["Object", "Array"].includes(tagOf(given)) ? toJson(given) : "";
  if (isStructure(json)) return json;
  throw new TypeError(`a job must be an object, an array, text or bytes, but got: ${tagOf(given)}`);
}

/** What is stored for a result, which may be any JSON. */
export function resultValue(result: unknown): Value {
  return typeof result === "string" || isBytes(result) ? result : toJson(result);
}

function readData(text: string): unknown {
  if (isStructure(text)) return fromJson(text);
  throw new TypeError("the value is no JSON object or array; read it as text");
}

/** The value of a job. */
export class JobPayload<Read extends Value | undefined, Data> extends Payload<Read> {
  /**
   * The object or array that was pushed, as JSON gives it back. Nothing checks its type. Throws for
   * any other value, so the text `9` never becomes a number.
   */
  get data(): Data {
    return (this.data = readData(this.text) as Data);
  }

  set data(value: Data) {
    Object.defineProperty(this, "data", { value, writable: true, configurable: true });
  }
}

/** The cache entry with the result of a job. */
// eslint-disable-next-line @typescript-eslint/no-unnecessary-type-parameters -- the caller names it
export class JobResult<Data = Untyped> extends Entry {
  /** The object or array that the handler has returned. Throws for any other result. */
  get data(): Data {
    return readData(this.text) as Data;
  }
}
