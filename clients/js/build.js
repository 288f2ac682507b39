// Compiles the library twice: to ES modules in dist, and to CommonJS in dist/cjs.
import { spawnSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";

function compile(...options) {
  const command = ["node_modules/typescript/bin/tsc", "-p", "tsconfig.build.json", ...options];
  if (spawnSync(process.execPath, command, { stdio: "inherit" }).status !== 0) process.exit(1);
}

rmSync("dist", { recursive: true, force: true });
compile();
compile(
  ...["--outDir", "dist/cjs", "--module", "commonjs", "--moduleResolution", "bundler"],
  ...["--verbatimModuleSyntax", "false", "--noCheck"],
);
// Node.js and bundlers read only the nearest package.json.
const manifest = { type: "commonjs", sideEffects: false, browser: { "./node.js": false } };
writeFileSync("dist/cjs/package.json", JSON.stringify(manifest));
