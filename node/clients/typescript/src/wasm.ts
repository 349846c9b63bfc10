// Loads the WebAssembly build of tim-e2ee on first use.

import { TimError } from "./errors.ts";
import { load } from "./wasm_loader.ts";

export type Module = typeof import("../wasm/e2ee.js");

let loading: Promise<Module> | undefined;

let loader: () => Promise<Module> = load;

export function setLoader(other: typeof loader): void {
  loader = other;
}

export function loadModule(): Promise<Module> {
  const missing = ["WebAssembly", "crypto", "TextEncoder", "TextDecoder"].find(
    (name) => !Reflect.get(globalThis, name),
  );
  if (missing) {
    throw new TimError(
      "unsupported",
      `this runtime has no ${missing}; encryption needs a browser, or Node.js 20 or newer`,
    );
  }
  loading ??= loader().catch((cause) => {
    loading = undefined;
    if (cause instanceof TimError) throw cause;
    throw new TimError("disconnected", `cannot load the encryption module: ${cause}`, { cause });
  });
  return loading;
}

/** Removes the URLs of the hosts from a saved key, because the module reads only the key. */
export const withoutHosts = (savedKey: string) => savedKey.replace(/wss?:\/\/\S*/g, "").trim();

/** Converts an error of the module, which it throws as JSON. */
export function toTimError(thrown: unknown): unknown {
  if (typeof thrown !== "string") return thrown;
  const { reason, message, account, code } = JSON.parse(thrown);
  if (code === null) return new TimError("encryption", message, { reason, account: account ?? undefined });
  return new TimError("rejected", message, { code });
}
