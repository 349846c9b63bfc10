// Fetches the WebAssembly module. package.json replaces this file for React Native, whose bundler rejects it.

/** A variable, so that bundlers for browsers do not resolve it. */
const NODE_FILES = "node:fs/promises";

export async function load(): Promise<typeof import("../wasm/e2ee.js")> {
  const module = await import("../wasm/e2ee.js");
  const url = new URL("../wasm/e2ee_bg.wasm", import.meta.url);
  // Node.js cannot fetch a file URL.
  const source = url.protocol === "file:" ? await (await import(NODE_FILES)).readFile(url) : url;
  await module.default({ module_or_path: source });
  return module;
}
