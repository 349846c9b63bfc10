// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
import { loadModule, toTimError } from "./wasm.js";
const SLICE_BYTES = 1 << 20;
export async function encryptFile(blob, name, mediaType, signal) {
const encryptor = new (await loadModule()).FileEncryptor();
const parts = [];
try {
for (let start = 0; start < blob.size; start += SLICE_BYTES) {
signal?.throwIfAborted();
const slice = new Uint8Array(await blob.slice(start, start + SLICE_BYTES).arrayBuffer());
parts.push(new Blob([encryptor.push(slice)]));
}
const last = encryptor.finish(name, mediaType);
return { blob: new Blob([...parts, last]), description: JSON.parse(encryptor.description()) };
}
finally {
encryptor.free();
}
}
export async function decryptFile(attachment, uploadSize, download) {
const module = await loadModule();
if (module.encryptedSize(attachment.size) !== uploadSize) {
throw new TimError("encryption", "the file is not the one that was sent; ask the sender to send it again", {
reason: "damagedFile",
});
}
const [upload, bytes] = [await download(), new Uint8Array(attachment.size)];
try {
const decryptor = new module.FileDecryptor(JSON.stringify(attachment));
let position = 0;
for (let start = 0; start < upload.length; start += SLICE_BYTES) {
const part = decryptor.push(upload.subarray(start, start + SLICE_BYTES));
bytes.set(part, position);
position += part.length;
}
bytes.set(decryptor.finish(), position);
return bytes;
}
catch (thrown) {
throw toTimError(thrown);
}
}
