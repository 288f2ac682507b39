// Run from the top of the repository, as `make lint-clients-js` does: the examples, the driver, the
// bench programs and the console are outside this folder.
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import ts from "typescript-eslint";

const GLOBALS_OF_NODE = Object.getOwnPropertyNames(globalThis).map((name) => [name, "readonly"]);

export default defineConfig(
  { ignores: ["**/dist/"] },
  js.configs.recommended,
  { files: ["**/*.{js,mjs}"], languageOptions: { globals: Object.fromEntries(GLOBALS_OF_NODE) } },
  // tsc checks the console's names against the browser's API. Its patterns match binary content.
  {
    files: ["procs/gateway/console/*.js"],
    rules: { "no-undef": "off", "no-control-regex": "off" },
  },
  {
    files: ["**/*.ts"],
    extends: [ts.configs.strictTypeChecked],
    languageOptions: {
      parserOptions: { project: "tsconfig.json", tsconfigRootDir: import.meta.dirname },
    },
    rules: {
      "@typescript-eslint/no-confusing-void-expression": ["error", { ignoreArrowShorthand: true }],
      "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
    },
  },
  // With `as never`, a test passes what only JavaScript allows.
  { files: ["**/*.test.ts"], rules: { "@typescript-eslint/no-unsafe-never": "off" } },
);
