/** Playwright configuration of the browser tests. */
// cluster-tests/tests/usage/console.rs starts the node and the databases, and says in the environment where they are.
import { defineConfig } from "@playwright/test";
import { execSync } from "node:child_process";

export default defineConfig({
  testDir: "tests",
  outputDir: process.env.CONSOLE_RESULTS,
  reporter: "list",
  workers: 1,
  timeout: 900_000,
  expect: { timeout: 120_000 },
  use: {
    baseURL: process.env.CONSOLE_URL,
    actionTimeout: 120_000,
    viewport: { width: 1360, height: 860 },
    locale: "en-US",
    launchOptions: {
      executablePath: process.env.OMSNODE_CHROMIUM ?? execSync("command -v chromium", { encoding: "utf8" }).trim(),
      args: ["--disable-gpu", "--disable-quic", "--no-proxy-server"],
    },
  },
});
