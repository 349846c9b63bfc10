// Loads the WebAssembly build of tim-e2ee on first use.

import { TimError } from "./errors.ts";

export type Module = typeof import("../wasm/e2ee.js");

/** A variable, so that bundlers for browsers do not resolve it. */
const NODE_FILES = "node:fs/promises";

let loading: Promise<Module> | undefined;

async function load(): Promise<Module> {
  const module = await import("../wasm/e2ee.js");
  const url = new URL("../wasm/e2ee_bg.wasm", import.meta.url);
  // Node.js cannot fetch a file URL.
  const source = url.protocol === "file:" ? await (await import(NODE_FILES)).readFile(url) : url;
  await module.default({ module_or_path: source });
  return module;
}

export function loadModule(): Promise<Module> {
  if (!globalThis.crypto) throw new TimError("unsupported", "encryption needs a browser, or Node.js 20 or newer");
  loading ??= load().catch((cause) => {
    loading = undefined;
    throw new TimError("disconnected", `cannot load the encryption module: ${cause}`, { cause });
  });
  return loading;
}

/** Converts an error of the module, which it throws as JSON. */
export function toTimError(thrown: unknown): unknown {
  if (typeof thrown !== "string") return thrown;
  const { reason, message, account, code } = JSON.parse(thrown);
  if (code === null) return new TimError("encryption", message, { reason, account: account ?? undefined });
  return new TimError("rejected", message, { code });
}
