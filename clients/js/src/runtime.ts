// What Node.js, Deno and Bun have, and browsers lack.

/// <reference types="node" />

/** Unlike an import, this does not disturb browsers. A bundler may supply an empty one. */
export const { process } = globalThis as { process?: Partial<NodeJS.Process> };
