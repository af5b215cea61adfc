// Installs the packages of the lock file unless they are there. Fails where this Node.js is too old for them.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import process from "node:process";

if (Number.parseInt(process.versions.node) < 26) {
  process.stderr.write(`The console needs Node.js 26 or newer; this is ${process.version}.\n`);
  process.exit(1);
}
const stamp = "node_modules/.installed-lock";
const lock = readFileSync("package-lock.json", "utf8");
const isInstalled = existsSync(stamp) && readFileSync(stamp, "utf8") === lock;
if (!isInstalled && !process.argv.includes("--version-only")) {
  execFileSync("npm", ["ci", "--include=dev", "--no-audit", "--no-fund"], { stdio: "inherit" });
  writeFileSync(stamp, lock);
}
