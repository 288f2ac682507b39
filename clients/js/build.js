// Compiles the library twice: to ES modules in dist, and to CommonJS in dist/cjs.
//
// npm runs this as the script `prepare` when it packs, or installs from a folder or from git.
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";

// The package "typescript" is release 6, because typescript-eslint needs its API.
const TSC = "node_modules/typescript-7/bin/tsc";

const RELATIVE_IMPORT = /"\.\.?\/(?:\w+\/)*([\w.-]+\.js)"/g;

/** Compiles into one flat folder, because programs serve its files to browsers by their names. */
function compile(folder, ...options) {
  const nested = join(folder, "nested");
  const tsc = [TSC, "-p", "tsconfig.build.json", "--outDir", nested];
  const { status } = spawnSync(process.execPath, [...tsc, ...options], { stdio: "inherit" });
  if (status !== 0) process.exit(1);
  for (const path of readdirSync(nested, { recursive: true })) {
    if (!/\.[jt]s$/.test(path)) continue;
    const text = readFileSync(join(nested, path), "utf8").replace(RELATIVE_IMPORT, '"./$1"');
    writeFileSync(join(folder, basename(path)), text, { flag: "wx" }); // Names must be unique.
  }
  rmSync(nested, { recursive: true });
}

rmSync("dist", { recursive: true, force: true });
compile("dist");
compile(
  "dist/cjs",
  ...["--module", "commonjs", "--moduleResolution", "bundler"],
  ...["--verbatimModuleSyntax", "false", "--noCheck"],
);
// Node.js and bundlers read only the nearest package.json.
const manifest = { type: "commonjs", sideEffects: false, browser: { "./node.js": false } };
writeFileSync("dist/cjs/package.json", JSON.stringify(manifest));

// TypeScript takes two declarations of a class for different types. So only CommonJS keeps its
// own, which an ES module can import, and the entry points re-export them.
for (const name of readdirSync("dist")) if (name.endsWith(".d.ts")) rmSync(`dist/${name}`);
for (const entry of Object.values(JSON.parse(readFileSync("package.json", "utf8")).exports)) {
  const source = entry.require.replace("/dist", "");
  const types = readFileSync(entry.require.replace(/js$/, "d.ts"), "utf8");
  const [, main] = /^export default (\w+);/m.exec(types) ?? [];
  const asDefault = main ? `export { ${main} as default } from "${source}";\n` : "";
  writeFileSync(entry.default.replace(/js$/, "d.ts"), `export * from "${source}";\n${asDefault}`);
}
