// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { get, put, rangeOf, shortenName, sizeOf } from "./attachments.js";
import { DeviceKeys } from "./device_keys.js";
import { decryptFile, encryptFile } from "./encrypted_files.js";
import { EncryptedMessages } from "./encrypted_messages.js";
import { Encryption } from "./encryption.js";
import { outdatedMid, TimError } from "./errors.js";
import { required, toHistoryMessage, toSummary, toTarget, } from "./extension.js";
import { httpUrl } from "./http.js";
import { asContent, conversationId, newMessageId, OdType, toEdit, toMessage, toReactionChange, toWire, } from "./model.js";
import { Network } from "./network.js";
import { abortReason, clock, requireFetch } from "./platform.js";
import { Session } from "./session.js";
import { Synchronizer } from "./synchronizer.js";
import { Command, toMillis } from "./wire.js";
const PAGE_SIZE = 100;
const TYPING_INTERVAL_MS = 3000;
const CONTENT_WITHHELD = "tim.content_withheld";
const BINARY = "application/octet-stream";
export class Messenger extends Session {
#hasExtensions;
#fetch;
#synchronizer;
#lastRequestId = 0;
#lastTyping;
e2ee;
constructor({ sync, encryption, ...options }) {
const extensions = Boolean(options.extensions || sync || encryption);
const saved = sync && typeof sync === "object" ? sync : undefined;
super({ ...options, extensions }, saved?.account ? (saved.rewindEpoch ?? 0) : undefined);
this.#hasExtensions = extensions;
this.#fetch = options.fetch;
this.#synchronizer = new Synchronizer({
fetch: (token) => this.request("conversations", { token, limit: PAGE_SIZE }),
changed: (items) => this.notify(["conversations", items]),
failed: (error) => this.notify(["error", error]),
}, saved);
this.on("state", ({ state }) => state === "online" && this.#synchronizer.setAccount(this.account));
if (sync)
this.#syncOnEvents(this.#synchronizer);
if (encryption)
this.e2ee = this.#setUpEncryption(encryption, options.device?.id, Boolean(sync));
}
get encryption() {
if (!this.e2ee)
throw new TimError("unsupported", "end-to-end encryption needs the option encryption");
return this.e2ee.api;
}
get network() {
if (!this.e2ee)
throw new TimError("unsupported", "the network needs the option encryption");
return this.e2ee.network;
}
async isEncrypted(conversation) {
return (await this.e2ee?.messages.isEncrypted(conversation)) ?? false;
}
get conversations() {
return this.#synchronizer.list.items;
}
syncConversations() {
return this.#synchronizer.sync();
}
exportConversations() {
return { ...this.#synchronizer.list.save(), rewindEpoch: this.rewindEpoch };
}
async conversationPage({ token, limit } = {}) {
const page = await this.request("conversations", { token, limit });
const conversations = (page.conversations ?? []).map((wire) => toSummary(wire, this.account));
return { conversations, removed: page.removed ?? [], token: page.token ?? "", more: page.more ?? false };
}
async allConversations() {
const all = new Map();
let page = {};
do {
page = await this.request("conversations", { token: page.token, limit: PAGE_SIZE, includeHidden: true });
for (const key of page.removed ?? [])
all.delete(key);
for (const wire of page.conversations ?? [])
all.set(wire.key, toSummary(wire, this.account));
} while (page.more);
return [...all.values()];
}
async historyPage(conversation, { before, after, limit } = {}) {
return this.#page("history", conversation, { mid: before, after, limit });
}
async fetchMessage(conversation, mid) {
const [message] = (await this.historyPage(conversation, { before: mid + 1, limit: 1 })).messages;
return message?.mid === mid ? message : undefined;
}
async pinMessage(conversation, mid, pinned = true) {
await this.request("pinMessage", { ...toTarget(conversation), mid, pinned });
}
async pins(conversation) {
const pinned = [];
for (;;) {
const { messages, more } = await this.#page("pins", conversation, { mid: pinned.at(-1)?.mid });
pinned.push(...messages);
if (!more || messages.length === 0)
return pinned;
}
}
async hide(conversation, mid) {
await this.request("hide", { ...toTarget(conversation), mid });
}
async clearHistory(conversation, mid) {
const target = toTarget(conversation);
mid ??= (await this.request("history", { ...target, limit: 1 })).messages?.[0]?.message.mid;
if (mid !== undefined)
await this.request("clearHistory", { ...target, mid });
}
async edit(conversation, mid, content) {
const { text, data, extend } = asContent(content);
const edit = toEdit(await this.#annotate(conversation, OdType.Edit, { text, data, extend }, mid));
this.#synchronizer.edited(conversation, mid);
const { [CONTENT_WITHHELD]: _, ...keys } = edit.extend ?? {};
return { ...edit, extend: Object.keys(keys).length > 0 ? keys : undefined };
}
async react(conversation, mid, text) {
return toReactionChange(await this.#annotate(conversation, OdType.Reaction, { text }, mid));
}
async markRead(conversation, mid) {
await this.request("read", { ...toTarget(conversation), mid });
this.#synchronizer.read(conversation, this.account, mid, this.account);
}
async receipts(conversation) {
const positions = new Map();
let page = {};
do {
page = await this.request("receipts", { ...toTarget(conversation), token: page.token, limit: PAGE_SIZE });
for (const { account, mid } of page.receipts ?? [])
positions.set(account, mid);
} while (page.more);
return positions;
}
async setPreferences(conversation, { pinned, muted }) {
await this.request("preferences", { ...toTarget(conversation), pinned, muted });
this.#synchronizer.predict(conversation, { preferences: { pinned, muted } });
}
sendTyping(conversation) {
if (this.state !== "online")
return false;
const [id, at] = [conversationId(conversation), clock()];
if (this.#lastTyping?.id === id && at - this.#lastTyping.at < TYPING_INTERVAL_MS)
return true;
this.#lastTyping = { id, at };
return this.post(Command.Extension, { id: ++this.#lastRequestId, op: "typing", ...toTarget(conversation) });
}
async upload(conversation, file, options = {}) {
if (options.signal?.aborted)
throw abortReason(options.signal);
requireFetch(this.#fetch);
const content = ArrayBuffer.isView(file) ? new Uint8Array(file) : file;
const { name: fileName, type = "" } = content;
const { mediaType = type.replace(/\s*;.*/, "") } = options;
const name = shortenName(options.name ?? (fileName || "file"));
if (!(await this.isEncrypted(conversation)))
return this.#put(conversation, content, { ...options, name, mediaType });
const encrypted = await encryptFile(new Blob([content]), name, mediaType || BINARY, options.signal);
const { id } = await this.#put(conversation, encrypted.blob, { ...options, name: "encrypted", mediaType: BINARY });
return { ...encrypted.description, id };
}
downloadUrl(conversation, mid) {
return this.#access("download", { ...toTarget(conversation), mid });
}
async download(conversation, mid, options = {}) {
requireFetch(this.#fetch);
const [midsHold, fetch] = [this.watchMids(), this.#fetch];
const message = (await this.isEncrypted(conversation)) ? await this.fetchMessage(conversation, mid) : undefined;
if (message?.unreadable)
throw new TimError("encryption", message.unreadable.explanation, message.unreadable);
const { url, size } = await this.downloadUrl(conversation, mid);
if (!midsHold())
throw outdatedMid();
if (!message?.encrypted)
return get(url, size, { ...options, fetch }, this.timeoutMs);
const attachment = required(message.attachment, "attachment");
const range = rangeOf(options, attachment.size);
const bytes = await decryptFile(attachment, size, () => get(url, size, { signal: options.signal, fetch }, this.timeoutMs));
return range[1] - range[0] === bytes.length ? bytes : bytes.slice(...range);
}
async submit(to, outgoing) {
const { odType, content, mid, id } = outgoing;
const [hasMid, midsHold] = [(mid ?? content.replyTo) !== undefined, this.watchMids()];
let stored;
const submit = async (frame) => {
if (hasMid && !midsHold())
throw outdatedMid();
const payload = { ...toWire(to, odType, frame), mid, id: id ?? Number(newMessageId()) };
const [echo = {}] = await this.call({ kind: "message", command: Command.Message, payload, hasMid });
stored = { message: toMessage(echo, this.account), midHolds: this.watchMids() };
return stored.message;
};
const original = () => this.fetchMessage(to, mid ?? 0);
const message = await (this.e2ee?.messages.send(to, outgoing, submit, original) ?? submit(content));
if (stored?.midHolds())
this.#synchronizer.message(stored.message, this.account);
else
this.#synchronizer.invalidate();
return message;
}
rewound() {
this.#synchronizer.rewound();
}
async complete(event) {
if (event[0] === "message") {
try {
return this.e2ee ? await this.e2ee.messages.decryptEvent(event) : event;
}
finally {
this.#synchronizer.message(event[1], this.account);
}
}
if (event[0] === "edited" || event[0] === "reaction") {
const { conversation, mid } = event[1];
if (mid <= (this.#synchronizer.list.get(conversation)?.clearedMid ?? 0))
return undefined;
}
if (event[0] !== "edited" || !event[1].extend?.[CONTENT_WITHHELD]) {
return this.e2ee ? this.e2ee.messages.decryptEvent(event) : event;
}
const { conversation, mid } = event[1];
try {
const message = await this.fetchMessage(conversation, mid);
if (!message)
return undefined;
const { editedAt: timestamp = event[1].timestamp, editedAtNs: timestampNs = event[1].timestampNs } = message;
return ["edited", { ...toEdit(message), timestamp, timestampNs }];
}
catch (error) {
if (error instanceof TimError && error.kind === "rejected" && !error.temporary)
return undefined;
throw error;
}
}
async #page(op, conversation, fields) {
const { messages = [], more = false } = await this.request(op, { ...toTarget(conversation), ...fields });
const page = messages.map((item) => toHistoryMessage(item, this.account));
return { messages: (await this.e2ee?.messages.decryptPage(conversation, page)) ?? page, more };
}
async #put(conversation, file, options) {
const fields = { ...toTarget(conversation), name: options.name, mediaType: options.mediaType, size: sizeOf(file) };
const granted = required((await this.request("upload", fields)).attachment, "attachment");
const { path, resumable, expiresAt: _, ...attachment } = granted;
const url = () => this.#urlOf(path);
await put(url(), file, { ...options, fetch: this.#fetch }, this.timeoutMs, resumable ? url : undefined);
return attachment;
}
#setUpEncryption(store, deviceId, isSyncing) {
if (!deviceId)
throw new TypeError("the option encryption needs device.id, a stable ID of this device");
const host = {
account: () => this.account,
request: (op, fields) => this.request(op, fields),
listedAsEncrypted: (conversation) => isSyncing ? this.#synchronizer.list.get(conversation)?.encrypted : undefined,
timeoutMs: this.timeoutMs,
outboxSize: this.outboxSize,
};
const keys = new DeviceKeys(host, store, deviceId);
const messages = new EncryptedMessages(keys, host);
const api = new Encryption(keys, host, (conversation) => messages.markEncrypted(conversation));
this.on("state", async ({ state }) => {
try {
if (state === "online")
await keys.refresh();
}
catch (error) {
if (error instanceof TimError && this.state !== "closed")
this.notify(["error", error]);
}
});
this.repairAfterRewinds(() => keys.rewound());
return { keys, messages, api, network: new Network(keys, host, store) };
}
#annotate(to, odType, content, mid) {
if (!this.#hasExtensions)
throw new TimError("unsupported", "edits and reactions need the option extensions: true");
requireIntegers({ mid });
return this.submit(to, { odType, content, mid });
}
async request(op, fields = {}) {
requireIntegers(fields);
const payload = { id: ++this.#lastRequestId, op, ...fields };
const [response] = await this.call({ kind: "extension", command: Command.Extension, payload });
return response;
}
async #access(op, fields) {
const { path, expiresAt, ...attachment } = required((await this.request(op, fields)).attachment, "attachment");
return { ...attachment, url: this.#urlOf(path), expiresAt: toMillis(expiresAt) };
}
#urlOf(path) {
return httpUrl(this.url, `./${path.replace(/^\//, "")}`);
}
#syncOnEvents(synchronizer) {
this.on("state", ({ state }) => (state === "online" ? synchronizer.start() : synchronizer.stop()));
this.on("edited", ({ conversation, mid }) => synchronizer.edited(conversation, mid));
this.on("read", ({ conversation, account, mid }) => synchronizer.read(conversation, account, mid, this.account));
this.on("notice", () => synchronizer.invalidate());
for (const name of ["changed", "revoked", "burned"])
this.on(name, ({ conversation }) => synchronizer.invalidate(conversation));
}
}
function requireIntegers(fields) {
for (const [name, value] of Object.entries(fields)) {
const max = name === "limit" ? 2 ** 31 - 1 : Number.MAX_SAFE_INTEGER;
if (typeof value === "number" && !(Number.isInteger(value) && value >= 0 && value <= max)) {
throw new RangeError(`${name} must be an integer from 0 to ${max}; got ${value}`);
}
}
}
