// The entry point for service workers. They forbid `import()`, so this imports the encryption module's script at once.

import * as module from "../wasm/e2ee.js";
import { type PeekOptions, peek as peekWithLoader } from "./app/peek.ts";
import type { ConversationSummary } from "./extension.ts";
import { setLoader } from "./wasm.ts";

export { encryptedStorage } from "./app/encrypted_storage.ts";
export { indexedDbStorage } from "./app/storage.ts";
export { indexedDbStore } from "./device_store.ts";

export interface WorkerPeekOptions extends PeekOptions {
  /** Where the application serves `@timcluster/client/e2ee_bg.wasm`. It is fetched for the first encrypted message. */
  wasmUrl: string;
}

/** The app layer's `peek`. */
export function peek(options: WorkerPeekOptions, timeoutMs: number): Promise<ConversationSummary[]> {
  setLoader(async () => {
    await module.default({ module_or_path: options.wasmUrl });
    return module;
  });
  return peekWithLoader(options, timeoutMs);
}
