// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { toSummary } from "./extension.js";
import { conversationId, mentionsAccount } from "./model.js";
const UNREAD_MAX = 100;
const PREDICTIONS_MAX = 1000;
export class ConversationList {
#account;
#token;
#synced = new Map();
#predictions = [];
#predicted = 0;
#view = new Map();
#sorted;
constructor(saved) {
this.#account = saved?.account ?? "";
try {
if (saved?.version === 1)
this.apply({ conversations: [...saved.items], token: saved.token });
}
catch {
this.clear();
}
}
get token() {
return this.#token;
}
get items() {
this.#sorted ??= [...this.#view.values()].sort((a, b) => Number(b.pinned) - Number(a.pinned) || b.timestamp - a.timestamp || (a.key < b.key ? -1 : 1));
return this.#sorted;
}
get predicted() {
return this.#predicted;
}
get(conversation) {
return this.#view.get(conversationId(conversation));
}
save() {
const items = [...this.#synced.values()].map(({ wire }) => wire);
return { version: 1, account: this.#account, token: this.#token, items };
}
setAccount(account) {
if (account !== this.#account)
this.clear();
this.#account = account;
}
clear() {
this.#token = undefined;
this.#synced.clear();
if (this.#view.size > 0)
this.#rebuild();
}
apply({ conversations = [], removed = [], token }) {
for (const key of removed)
this.#synced.delete(key);
for (const wire of conversations)
this.#synced.set(wire.key, { wire, summary: toSummary(wire, this.#account) });
this.#token = token ?? this.#token;
if (conversations.length + removed.length > 0)
this.#rebuild();
}
predict(conversation, prediction) {
const id = conversationId(conversation);
this.#predictions.push({ number: ++this.#predicted, id, prediction });
if (this.#predictions.length > PREDICTIONS_MAX)
this.#predictions.shift();
this.#overlay(id, prediction);
}
confirm(predicted) {
const count = this.#predictions.length;
this.#predictions = this.#predictions.filter(({ number }) => number > predicted);
if (this.#predictions.length < count)
this.#rebuild();
}
#rebuild() {
this.#view = new Map([...this.#synced.values()].map(({ summary }) => [conversationId(summary.conversation), summary]));
for (const { id, prediction } of this.#predictions)
this.#overlay(id, prediction);
this.#sorted = undefined;
}
#overlay(id, prediction) {
const summary = this.#view.get(id);
const changes = summary && prediction(summary);
if (!changes)
return;
this.#view.set(id, { ...summary, ...changes });
this.#sorted = undefined;
}
}
export function afterMessage(message, me) {
const preview = { ...message, data: undefined };
return (summary) => {
if (preview.mid <= (summary.preview?.mid ?? 0))
return undefined;
const isUnread = preview.from !== me && preview.mid > summary.readMid;
const unread = isUnread ? Math.min(summary.unread + 1, UNREAD_MAX) : 0;
const mentions = isUnread ? Math.min(summary.mentions + Number(mentionsAccount(message, me)), unread) : 0;
return { preview, unread, mentions, timestamp: Math.max(summary.timestamp, preview.timestamp) };
};
}
export function afterOwnRead(mid) {
return ({ readMid, preview }) => mid > readMid ? { readMid: mid, ...(mid >= (preview?.mid ?? 0) && { unread: 0, mentions: 0 }) } : undefined;
}
export function afterPeerRead(mid) {
return ({ peerReadMid }) => (mid > peerReadMid ? { peerReadMid: mid } : undefined);
}
