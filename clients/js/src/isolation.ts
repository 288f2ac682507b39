// Keeps what one job puts into an AsyncLocalStorage from reaching later jobs.

type Run = <Result>(task: () => Result) => Result;
type Resource = new (type: string) => { runInAsyncScope: Run };

/** Unlike an import, this does not disturb browsers and their bundlers. */
const { process } = globalThis as {
  process?: { getBuiltinModule?(name: string): { AsyncResource?: Resource } | undefined };
};

/** Returns a function that runs each task in its own copy of the present async context. */
export function isolator(): (task: () => unknown) => unknown {
  const Context = process?.getBuiltinModule?.("node:async_hooks")?.AsyncResource;
  // A promise has a context of its own too, but only once the program has used its storage.
  if (!Context) return (task) => Promise.resolve().then(task);
  const origin = new Context("insi");
  return (task) => origin.runInAsyncScope(() => new Context("insi").runInAsyncScope(task));
}
