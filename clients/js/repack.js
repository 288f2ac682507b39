// Runs after `npm pack`, and replaces the tarball with one that has no scripts.
//
// The tarball is compiled already, but npm would warn of `prepare` when it installs it. This packs a
// copy: if it edited package.json, a pack that fails or is killed would leave that edit behind.
import { execSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

const { INIT_CWD = ".", npm_config_pack_destination: destination = "." } = process.env;
const manifest = { ...JSON.parse(readFileSync("package.json", "utf8")), scripts: undefined };
const copy = mkdtempSync(join(tmpdir(), "insi-pack-"));
try {
  for (const name of [...manifest.files, "README.md"]) {
    cpSync(name, join(copy, name), { recursive: true });
  }
  writeFileSync(join(copy, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
  const env = { ...process.env, npm_config_pack_destination: resolve(INIT_CWD, destination) };
  execSync("npm pack --loglevel=error", { cwd: copy, env, stdio: ["ignore", "ignore", "inherit"] });
} finally {
  rmSync(copy, { recursive: true });
}
console.error("The tarball was packed again without scripts, so npm's checksums do not apply.");
