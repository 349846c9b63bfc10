// Replaces ../wasm_loader.ts in React Native.

import { TimError } from "../errors.ts";

export async function load(): Promise<never> {
  throw new TimError("unsupported", "encryption needs WebAssembly, which React Native cannot load");
}
