// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { Code, TimError } from "./errors.js";
import { toTarget } from "./extension.js";
import { conversationId, fromExtend, OdType, toExtend, } from "./model.js";
import { isNetworkId } from "./network.js";
import { clock } from "./platform.js";
import { fromBase64, toBase64 } from "./wire.js";
const PLACEHOLDER = "[Encrypted message]";
export const KEY_EPOCH = "e2";
const ENCRYPTION_REQUIRED = "TIM-P117";
const STALE_KEY_EPOCH = "TIM-P118";
const ATTEMPTS_MAX = 8;
const APPLICATION_TYPE_MIN = 31;
const NOT_READY = {
decrypted: { result: "unreadable", reason: "deviceNotReady" },
explanation: "This device cannot read encrypted messages. Enter the recovery key.",
};
export class EncryptedMessages {
#keys;
#host;
#encrypted = new Set();
#lanes = new Map();
#pending = 0;
constructor(keys, host) {
this.#keys = keys;
this.#host = host;
}
markEncrypted(conversation) {
this.#encrypted.add(conversationId(conversation));
}
async isEncrypted(conversation) {
if (this.#isMarked(conversation))
return true;
const chat = toTarget(conversation);
const listed = this.#host.account() ? this.#host.listedAsEncrypted(conversation) : undefined;
const isReported = listed ?? (await this.#host.request("conversationKeys", chat)).epoch !== undefined;
const isPinned = await this.#isPinned(conversation);
if (!isReported && !isPinned)
return false;
this.markEncrypted(conversation);
if (!isPinned && (await this.#keys.exist()))
await this.#keys.run("isEncrypted", { chat }).catch(() => { });
return true;
}
send(to, outgoing, submit, original) {
const { odType, content } = outgoing;
return this.inLane(conversationId(to), async () => {
if (!(await this.isEncrypted(to))) {
try {
return await submit(content);
}
catch (error) {
if (!hasCode(error, ENCRYPTION_REQUIRED))
throw error;
this.markEncrypted(to);
}
}
const { replyTo, attachment, mentions, forwarded } = odType === OdType.Edit ? ((await original()) ?? {}) : content;
const whole = { ...content, replyTo, attachment, mentions, forwarded };
return this.#sendEncrypted(to, { ...outgoing, content: whole }, submit).catch((error) => {
const isForbidden = error?.code === Code.Forbidden || error?.code === Code.Blocked;
if (!isForbidden || odType !== OdType.Reaction || content.text)
throw error;
return submit({ text: "" }).catch(() => Promise.reject(error));
});
});
}
async decryptEvent(event) {
const [name, body] = event;
if (name === "growing") {
return this.#isMarked(body.conversation) || (await this.#isPinned(body.conversation)) ? undefined : event;
}
if (name === "reaction") {
if (!body.text && !body.data)
return event;
const { conversation, account, mid } = body;
const [result] = await this.#decrypt(conversation, [{ sender: account, mid, kind: "reaction", body }], true);
return result?.unreadable ? undefined : [name, { ...body, ...result, text: result?.text ?? "" }];
}
if (name !== "message" && name !== "edited")
return event;
const kind = name === "edited" ? "edit" : kindOf(body.odType);
if (!kind)
return event;
const [result] = await this.#decrypt(body.conversation, [{ sender: body.from, mid: body.mid, kind, body }], true);
return [name, { ...body, ...result }];
}
async decryptPage(conversation, page) {
const incoming = page.flatMap((message) => {
const { from, mid, odType, reactions = [] } = message;
const kind = kindOf(odType);
return [
...(kind ? [{ sender: from, mid, kind, body: message }] : []),
...reactions.map((body) => ({ sender: body.account, mid, kind: "reaction", body })),
];
});
const results = await this.#decrypt(conversation, incoming, false);
const byBody = new Map(incoming.map(({ body }, index) => [body, results[index]]));
return page.map((message) => {
const reactions = message.reactions?.map((body) => ({ ...body, ...byBody.get(body) })).filter(({ text }) => text);
return { ...message, ...byBody.get(message), ...(reactions && { reactions }) };
});
}
#isMarked(conversation) {
return isNetworkId(this.#host.account()) || this.#encrypted.has(conversationId(conversation));
}
async #isPinned(conversation) {
return (await this.#keys.exist()) && this.#keys.run("knownEncrypted", { chat: toTarget(conversation) });
}
async #decrypt(conversation, items, live) {
const incoming = items.map(({ body: { text, data, extend }, ...rest }) => {
const epoch = extend?.[KEY_EPOCH];
const isCiphertext = text === PLACEHOLDER && data && (epoch !== undefined || rest.kind === "reaction");
return isCiphertext ? { ...rest, epoch, data: toBase64(data) } : { ...rest, data: undefined };
});
const results = (await this.#keys.exist())
? await this.#keys.run("decrypt", { chat: toTarget(conversation), incoming, live })
: incoming.map(({ data }) => (data === undefined ? { decrypted: { result: "plain" } } : NOT_READY));
if (results.some(({ decrypted }) => decrypted.result === "content"))
this.markEncrypted(conversation);
return items.map(({ body }, index) => toBody(body, results[index] ?? NOT_READY));
}
async #sendEncrypted(to, { odType, content, mid, id }, submit) {
const [chat, plaintext] = [toTarget(to), toPlaintext(odType, content, mid)];
const { attachment, mentions: mentioned } = odType === OdType.Edit ? {} : content;
const mentions = isNetworkId(this.#host.account()) ? undefined : mentioned;
const fields = { chat, content: plaintext, messageId: id };
for (let attempt = 1;; attempt++) {
const { data, epoch, excluded } = await this.#keys.run("encrypt", fields);
try {
const frame = { text: PLACEHOLDER, data: fromBase64(data), extend: { [KEY_EPOCH]: epoch } };
const echo = await submit({ ...frame, udtype: content.udtype, attachment, mentions });
if (odType === OdType.Message)
await this.#keys.run("sent", { chat, mid: echo.mid }).catch(() => { });
const decrypted = { result: "content", content: plaintext, verified: true, retired: false };
return { ...echo, ...toBody(echo, { decrypted }), excluded };
}
catch (error) {
if (!hasCode(error, STALE_KEY_EPOCH) || attempt >= ATTEMPTS_MAX)
throw error;
await this.#keys.run("invalidate", fields);
}
}
}
async inLane(lane, send) {
const { outboxSize, timeoutMs } = this.#host;
if (this.#pending >= outboxSize) {
throw new TimError("queueFull", `${outboxSize} calls are pending; await some, or raise outboxSize`);
}
const deadline = clock() + timeoutMs;
const result = (this.#lanes.get(lane) ?? Promise.resolve()).then(() => {
if (clock() < deadline)
return send();
throw new TimError("timeout", `not sent within ${timeoutMs} ms; check the connection`);
});
const settled = result.catch(() => { });
this.#lanes.set(lane, settled);
this.#pending++;
await settled;
this.#pending--;
if (this.#lanes.get(lane) === settled)
this.#lanes.delete(lane);
return result;
}
}
const hasCode = (error, timCode) => error instanceof TimError && error.timCode === timCode;
function kindOf(odType) {
if (odType >= APPLICATION_TYPE_MIN)
return "application";
return { [OdType.Message]: "message", [OdType.Edit]: "edit", [OdType.Reaction]: "reaction" }[odType];
}
function toPlaintext(odType, content, target) {
const [{ text, data, replyTo, attachment }, extend] = [content, toExtend(content)];
if (attachment && !("key" in attachment)) {
const message = "the attachment was uploaded without encryption; upload it again and send a new message";
throw new TimError("encryption", message, { reason: "plainAttachment" });
}
const description = attachment;
return { kind: kindOf(odType), target, text, data: data && toBase64(data), extend, replyTo, attachment: description };
}
function toBody(frame, { decrypted, explanation = "" }) {
if (decrypted.result === "plain")
return frame;
const unmarked = { mentions: undefined, forwarded: undefined, incomplete: undefined };
const empty = { text: undefined, data: undefined, extend: undefined, replyTo: undefined, attachment: undefined };
if (decrypted.result === "unreadable") {
return { ...empty, ...unmarked, unreadable: { reason: decrypted.reason, explanation } };
}
const { content, verified, retired } = decrypted;
return {
text: content.text || undefined,
data: content.data ? fromBase64(content.data) : undefined,
...unmarked,
...fromExtend(content.extend),
replyTo: content.replyTo,
attachment: content.attachment ? { ...content.attachment, id: frame.attachment?.id ?? "" } : undefined,
encrypted: { verified, retired },
};
}
