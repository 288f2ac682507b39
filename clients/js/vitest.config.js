import { defineConfig } from "vitest/config";

// The time limits only end a test that hangs. The tests mostly wait, so more run than cores exist.
export default defineConfig({ test: { testTimeout: 180_000, hookTimeout: 60_000, maxWorkers: 6 } });
