// @ts-check
// Usage: bundle.mjs PROGRAM [SOURCE]. Compiles SOURCE, by default app.ts, with the SDK's sources into one file, which starts quickly.

import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";

const [outfile, source = "app.ts"] = process.argv.slice(2);
const path = (/** @type {string} */ relative) => fileURLToPath(new URL(relative, import.meta.url));
buildSync({ entryPoints: [path(source)], outfile, bundle: true, format: "esm", platform: "node", target: "node18" });
symlinkSync(path("../typescript/wasm"), join(outfile, "../../wasm"));
symlinkSync(path("../../../examples/clients/javascript/node_modules"), join(outfile, "../../node_modules"));
