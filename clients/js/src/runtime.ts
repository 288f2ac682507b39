// What Node.js, Deno and Bun have, and browsers lack.

/// <reference types="node" />

/** Unlike an import, this does not disturb browsers and their bundlers. A bundler's may be empty. */
export const { process } = globalThis as { process?: Partial<NodeJS.Process> };
