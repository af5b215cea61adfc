/** Playwright configuration of the unit tests, which need neither a browser nor a node. */
import { defineConfig } from "@playwright/test";

export default defineConfig({ outputDir: "../test-results", reporter: "dot", workers: 1 });
