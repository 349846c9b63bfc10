// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
import { load } from "./wasm_loader.js";
let loading;
export function loadModule() {
const missing = ["WebAssembly", "crypto", "TextEncoder", "TextDecoder"].find((name) => !Reflect.get(globalThis, name));
if (missing) {
throw new TimError("unsupported", `this runtime has no ${missing}; encryption needs a browser, or Node.js 20 or newer`);
}
loading ??= load().catch((cause) => {
loading = undefined;
if (cause instanceof TimError)
throw cause;
throw new TimError("disconnected", `cannot load the encryption module: ${cause}`, { cause });
});
return loading;
}
export function toTimError(thrown) {
if (typeof thrown !== "string")
return thrown;
const { reason, message, account, code } = JSON.parse(thrown);
if (code === null)
return new TimError("encryption", message, { reason, account: account ?? undefined });
return new TimError("rejected", message, { code });
}
