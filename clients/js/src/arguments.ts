// JavaScript drops what a function does not expect. A dropped condition or id would destroy data.

type Method = (...args: unknown[]) => unknown;

/** Arguments with these names would become the text "[object Object]". */
const TEXTS = new Set(["key", "prefix", "name", "topic", "id", "scope"]);

/** JSON would turn Infinity into null here, and the server would take its default. */
const FINITE = new Set(["ttl", "delay", "maxAttempts", "priority"]);

const tagOf = (value: unknown) => Object.prototype.toString.call(value).slice(8, -1);

/** The calls that have warned of an option. */
const warned = new Set<string>();

/**
 * Throws unless `options` is left out, or has only these names. A call whose signature has `...`
 * only warns of others, if the object has one of its own: TypeScript allows such a wider object.
 */
export function checkOptions(call: string, options: unknown, names: readonly string[]): void {
  if (options === undefined || options === null) return;
  // An AbortController passes for { signal }.
  if (typeof options !== "object" || (tagOf(options) !== "Object" && !("signal" in options))) {
    throw new TypeError(`${call} takes an object of options, but got: ${tagOf(options)}`);
  }
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined) continue;
    if (!names.includes(name)) {
      const message = `${call} has no option '${name}'`;
      if (!call.includes("...") || !names.some((own) => own in options))
        throw new TypeError(message);
      if (!warned.has(call)) console.warn("insi: %s, and ignores it", message);
      warned.add(call);
    } else if (
      Number.isNaN(value) ||
      (FINITE.has(name) && Math.abs(value as number) === Infinity)
    ) {
      throw new RangeError(`${name} cannot be ${String(value)}`);
    }
  }
}

/** Whether the arguments end with the item, place and collection that `map` or `forEach` pass. */
function isIteration(args: unknown[]): boolean {
  const [item, place, all] = args.slice(-3);
  if (all instanceof Set) return item === place && all.has(item);
  return Array.isArray(all) && typeof place === "number" && all[place] === item;
}

/**
 * Makes methods refuse all that their signatures lack, such as `async get(key, { signal })`. An
 * `async` method rejects, and the others throw. Every public method needs a signature.
 */
export function guard({ prototype }: { prototype: object }, signatures: string[]): void {
  const methods = prototype as Record<string, Method>;
  for (const signature of signatures) {
    const call = signature.replace("async ", "");
    const [[name = "", ...parameters] = [], names] = call
      .split("{")
      .map((part) => part.match(/\w+/g) ?? []);
    const method = methods[name] as Method;
    function checked(this: unknown, ...args: unknown[]): unknown {
      if (isIteration(args)) args.length = Math.max(args.length - 2, parameters.length);
      for (const [at, value] of args.entries()) {
        const parameter = parameters[at];
        if (parameter === undefined) {
          if (names && at === parameters.length) checkOptions(call, value, names);
          else if (value !== undefined) throw new TypeError(`${call} takes no further argument`);
        } else if (TEXTS.has(parameter) && Object(value) === value) {
          throw new TypeError(`${call} takes a string as ${parameter}, but got: ${tagOf(value)}`);
        }
      }
      return method.apply(this, args);
    }
    async function rejecting(this: unknown, ...args: unknown[]): Promise<unknown> {
      return await checked.apply(this, args);
    }
    const value = call === signature ? checked : rejecting;
    Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
  }
}

/** Refuses a function of the user that would return before it has done its work. */
export function checkFunction(name: string, task: unknown, parameters: number): void {
  if (typeof task !== "function" || tagOf(task).includes("Generator")) {
    throw new TypeError(`${name} must be a plain or async function, but got: ${tagOf(task)}`);
  }
  if (task.length > parameters) {
    throw new TypeError(`${name} gets no callback such as done; make it an async function`);
  }
}

/** What such a function has returned. It also waits for the promises of `items.map(async …)`. */
export async function finished(returned: unknown): Promise<unknown> {
  const result: unknown = await returned;
  if (Array.isArray(result)) await Promise.all(result);
  if (tagOf(result).endsWith("Generator")) {
    throw new TypeError("the function has returned a generator, which nobody runs");
  }
  return result;
}
