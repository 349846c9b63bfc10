// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
import { toTarget } from "./extension.js";
import { conversationId } from "./model.js";
import { toUtf8 } from "./platform.js";
import { toBase64 } from "./wire.js";
const PAGE_SIZE = 100;
export async function* exportLines(client, name, keys) {
let records = 0;
for await (const record of exportRecords(client, name, keys)) {
records++;
yield `${JSON.stringify(record, (_, value) => (value === false ? undefined : value))}\n`;
}
yield `${JSON.stringify({ type: "end", records })}\n`;
}
async function* exportRecords(client, name, keys) {
const status = keys && (await client.encryption.status());
const hasKeys = status === "ready";
yield { type: "header", format: "tim-export", version: 1, account: client.account, name, exportedAt: Date.now() };
const profile = (await client.profiles([client.account])).get(client.account);
if (profile)
yield { type: "profile", profile: toBean(profile) };
const summaries = (await client.allConversations()).filter(({ invited }) => !invited);
for (const { conversation, contact = "none", encrypted, pinned, muted } of summaries) {
const { account, room = "" } = conversation;
const record = await (account ? contactRecord(client, account, contact, hasKeys) : roomRecord(client, room));
yield { ...record, encrypted, pinned, muted };
yield* messageRecords(client, conversation);
}
const listed = new Set(summaries.map(({ conversation }) => conversationId(conversation)));
for (const [relation, accounts] of [
["blocked", await client.blocked()],
["friend", await client.friends()],
]) {
for (const account of accounts.filter((account) => !listed.has(conversationId({ account })))) {
listed.add(conversationId({ account }));
yield await contactRecord(client, account, relation, hasKeys);
yield* messageRecords(client, { account });
}
}
for (const room of (await client.rooms()).filter((room) => !listed.has(conversationId({ room })))) {
yield await roomRecord(client, room);
yield* messageRecords(client, { room });
}
for (const room of await client.blockedRooms())
yield { type: "room", room, relation: "blocked" };
const identity = status !== "notSetUp" && (await keys?.run("exportIdentity"));
if (!identity)
return;
const fingerprint = hasKeys ? await client.encryption.fingerprint() : undefined;
yield { type: "identity", fingerprint, data: toBase64(toUtf8(identity)) };
}
const toBean = ({ createtime, ...fields }) => ({
...fields,
createtime: createtime && Number(createtime),
});
async function roomRecord(client, room) {
const details = (await client.roomDetails([room])).get(room);
return { type: "room", room, relation: "member", details: details && toBean(details) };
}
async function contactRecord(client, account, relation, hasKeys) {
const { nickName, name = nickName } = (await client.profiles([account])).get(account) ?? {};
const record = { type: "contact", account, relation, name };
try {
const identity = hasKeys ? await client.encryption.identity(account) : undefined;
if (!identity || identity.trust === "changed")
return record;
return { ...record, fingerprint: identity.fingerprint, verified: identity.trust === "verified" };
}
catch (error) {
if (error instanceof TimError && error.reason === "invalidRecord")
return record;
throw error;
}
}
async function* messageRecords(client, conversation) {
for (let before;;) {
const { messages, more } = await client.historyPage(conversation, { before, limit: PAGE_SIZE });
for (const message of messages)
yield { type: "message", ...toTarget(conversation), ...messageFields(message) };
const lowest = messages.at(-1)?.mid;
if (!more || lowest === undefined || lowest >= (before ?? Infinity))
return;
before = lowest;
}
}
function messageFields(message) {
const { mid, from, timestamp: sentAt, text, data, udtype, udshow, extra, replyTo, editedAt, attachment } = message;
if (message.unreadable)
return { mid, from, sentAt, encrypted: true, unreadable: message.unreadable.explanation };
const extend = Object.entries(message.extend ?? {}).filter(([key]) => !key.startsWith("tim."));
const reactions = message.reactions.map(({ account, text }) => ({ account, text }));
return {
...{ mid, from, sentAt, text, data: data && toBase64(data), udtype, udshow, extra, replyTo, editedAt },
extend: extend.length > 0 ? Object.fromEntries(extend) : undefined,
attachment: attachment && { name: attachment.name, mediaType: attachment.mediaType, size: attachment.size },
reactions: reactions.length > 0 ? reactions : undefined,
encrypted: message.encrypted !== undefined,
};
}
