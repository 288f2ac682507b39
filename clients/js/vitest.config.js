import { defineConfig } from "vitest/config";

// The time limit only ends a test that hangs.
export default defineConfig({ test: { testTimeout: 180_000, hookTimeout: 60_000 } });
