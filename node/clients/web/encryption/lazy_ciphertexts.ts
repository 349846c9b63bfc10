// Replaces the SDK's ciphertexts.ts and wasm_loader.ts in the bundle. The first loads with the WebAssembly module, so a
// device that has opened its keys needs no further file during an outage. See account/lazy_export.ts.

import type * as real from "../../typescript/src/ciphertexts.ts";
import { loadModule } from "../../typescript/src/wasm.ts";
import * as loader from "../../typescript/src/wasm_loader.ts";

let ciphertexts: typeof real;

/** A declaration, because wasm.ts and this module import each other. */
export async function load(): ReturnType<typeof loader.load> {
  const [module, conversions] = await Promise.all([loader.load(), import("../../typescript/src/ciphertexts.ts")]);
  ciphertexts = conversions;
  return module;
}

export const decryptAll: typeof real.decryptAll = async (...parameters) => {
  await loadModule();
  return ciphertexts.decryptAll(...parameters);
};

export const sendEncrypted: typeof real.sendEncrypted = async (...parameters) => {
  await loadModule();
  return ciphertexts.sendEncrypted(...parameters);
};
