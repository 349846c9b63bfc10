// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { KEY_EPOCH } from "./encrypted_messages.js";
import { Code, TimError } from "./errors.js";
export async function forwardedContent(client, { from, mid, to, allowPlaintext }, copy) {
const message = await client.fetchMessage(from, mid);
if (!message) {
throw new TimError("rejected", `message ${mid} is erased or hidden; choose another`, { code: Code.NotFound });
}
const { text, data, udtype, extend = {}, attachment: file, encrypted, unreadable } = message;
if (unreadable)
throw new TimError("encryption", unreadable.explanation, unreadable);
if (!encrypted && KEY_EPOCH in extend) {
throw new TimError("unsupported", "forwarding an encrypted message needs the option encryption");
}
const isTargetEncrypted = await client.isEncrypted(to);
if (encrypted && !isTargetEncrypted && !allowPlaintext) {
const why = "the message is encrypted and the target is not; encrypt the target, or pass allowPlaintext";
throw new TimError("encryption", why, { reason: "plaintextForward" });
}
let attachment;
if (file && Boolean(encrypted) === isTargetEncrypted) {
attachment = { ...file, id: await copy() };
}
else if (file) {
const { name, mediaType } = file;
attachment = await client.upload(to, await client.download(from, mid), { name, mediaType });
}
const keys = Object.entries(extend).filter(([key]) => !key.startsWith("tim."));
return { text, data, udtype, extend: Object.fromEntries(keys), attachment, forwarded: true };
}
