/** Vite configuration: builds the console and precompresses its assets. */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { defineConfig, type Plugin } from "vite";

/** Puts FILE.gz beside each file, so that the node need not compress. */
const precompress: Plugin = {
  name: "precompress",
  writeBundle({ dir = "dist" }): void {
    for (const name of readdirSync(join(dir, "assets"))) {
      const path = join(dir, "assets", name);
      writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }));
    }
  },
};

export default defineConfig({
  plugins: [precompress],
  resolve: { alias: { "@api": fileURLToPath(new URL("generated/oms/v1", import.meta.url)) } },
  // The content security policy allows no data URLs.
  build: {
    emptyOutDir: true,
    // "use client" in libraries is meant for servers.
    rolldownOptions: { onwarn: (warning, warn) => warning.code !== "MODULE_LEVEL_DIRECTIVE" && warn(warning) },
    assetsInlineLimit: 0,
    chunkSizeWarningLimit: 1000,
    license: { fileName: "assets/licenses.txt" },
  },
  server: { proxy: { "/oms.v1.": { target: `http://${process.env.OMSNODE_SERVER ?? "127.0.0.1:7070"}` } } },
});
