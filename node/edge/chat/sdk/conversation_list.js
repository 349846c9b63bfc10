// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { toSummary } from "./extension.js";
import { conversationId, mentionsAccount } from "./model.js";
const UNREAD_MAX = 100;
const REPLICATED_MID_MIN = 2 ** 32;
export const Accuracy = { Exact: 0, Approximate: 1, Unknown: 2 };
export class ConversationList {
#account;
#token;
#wire = new Map();
#unconfirmed = new Set();
#synced = new Map();
#changes = new Map();
#duringSync = new Map();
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
this.#sorted ??= [...this.#view.values()].sort(byRank);
return this.#sorted;
}
get accuracy() {
return [...this.#changes.keys()].reduce((worst, id) => worse(worst, this.#project(id)[1]), Accuracy.Exact);
}
get(conversation) {
return this.#view.get(conversationId(conversation));
}
save() {
const items = [...this.#wire.values()].map(({ wire }) => wire).filter(({ key }) => !this.#unconfirmed.has(key));
return { version: 1, account: this.#account, token: this.#token, items };
}
setAccount(account) {
if (account !== this.#account)
this.clear();
this.#account = account;
}
clear() {
this.#token = undefined;
this.#wire.clear();
if (this.#view.size > 0)
this.#rebuild();
}
rewound() {
const positions = { preview: undefined, unread: 0, mentions: 0, clearedMid: 0, readMid: 0, peerReadMid: 0 };
this.#token = undefined;
this.#changes.clear();
this.#duringSync.clear();
this.apply({ conversations: [...this.#wire.values()].map(({ wire }) => ({ ...wire, ...positions })) });
this.#unconfirmed = new Set(this.#wire.keys());
}
apply({ conversations = [], removed = [], token }) {
for (const key of removed)
this.#wire.delete(key);
for (const wire of conversations)
this.#wire.set(wire.key, { wire, summary: toSummary(wire, this.#account) });
for (const { key } of conversations)
this.#unconfirmed.delete(key);
this.#token = token ?? this.#token;
if (conversations.length + removed.length > 0)
this.#rebuild();
}
predict(conversation, changes) {
const id = conversationId(conversation);
for (const all of [this.#changes, this.#duringSync])
all.set(id, merge(all.get(id), changes));
return this.#update(id);
}
beginSync() {
this.#duringSync.clear();
}
completeSync() {
this.apply({ removed: [...this.#unconfirmed] });
this.#unconfirmed.clear();
for (const [id, { received = [], isStale }] of this.#changes) {
const synced = this.#synced.get(id);
const unread = synced?.unread && !isStale ? between(received, synced.readMid, endOf(synced)) : [];
if (unread.length === 0 && !this.#duringSync.has(id))
this.#changes.delete(id);
else
this.#changes.set(id, merge({ received: unread }, this.#duringSync.get(id)));
this.#update(id);
}
}
#rebuild() {
this.#synced = new Map([...this.#wire.values()].map(({ summary }) => [conversationId(summary.conversation), summary]));
this.#view = new Map(this.#synced);
for (const id of this.#changes.keys())
this.#update(id);
this.#sorted = undefined;
}
#project(id) {
const [synced, changes] = [this.#synced.get(id), this.#changes.get(id)];
if (!changes)
return [synced, Accuracy.Exact];
return synced ? project(synced, changes) : [undefined, Accuracy.Unknown];
}
#update(id) {
const [[summary, accuracy], shown] = [this.#project(id), this.#view.get(id)];
if (summary && Object.entries(summary).some(([name, value]) => value !== shown?.[name])) {
this.#view.set(id, summary);
this.#sorted = undefined;
}
return accuracy;
}
}
export function afterMessage(message, me) {
const [{ mid, from }, preview] = [message, { ...message, data: undefined }];
if (from === me)
return { preview, sentMid: mid };
return { preview, received: [{ mid, isMention: mentionsAccount(message, me) }] };
}
export const byRank = (a, b) => Number(b.pinned) - Number(a.pinned) || b.timestamp - a.timestamp || (a.key < b.key ? -1 : 1);
const worse = (a, b) => (a > b ? a : b);
const endOf = ({ preview, clearedMid }) => Math.max(preview?.mid ?? 0, clearedMid);
const between = (messages, after, upTo = Infinity) => messages.filter(({ mid }) => mid > after && mid <= upTo);
function merge(earlier = {}, later = {}) {
const highest = (name) => Math.max(earlier[name] ?? 0, later[name] ?? 0);
const byMid = new Map([...(earlier.received ?? []), ...(later.received ?? [])].map((each) => [each.mid, each]));
const received = between([...byMid.values()], highest("sentMid")).sort((a, b) => a.mid - b.mid);
return {
preview: (later.preview?.mid ?? 0) > (earlier.preview?.mid ?? 0) ? later.preview : earlier.preview,
received: received.slice(-UNREAD_MAX),
sentMid: highest("sentMid"),
readMid: highest("readMid"),
peerReadMid: highest("peerReadMid"),
preferences: {
pinned: later.preferences?.pinned ?? earlier.preferences?.pinned,
muted: later.preferences?.muted ?? earlier.preferences?.muted,
},
isStale: earlier.isStale || later.isStale,
};
}
function project(synced, changes) {
const { readMid = 0, peerReadMid = 0, preferences, isStale } = changes;
const preview = changes.preview && changes.preview.mid > endOf(synced) ? changes.preview : undefined;
let [counts, accuracy] = countUnread(synced, changes);
const isReplicated = Math.max(changes.preview?.mid ?? 0, readMid, peerReadMid) >= REPLICATED_MID_MIN;
const hasRequest = synced.contact === "incoming" || synced.contact === "outgoing";
if (isReplicated || (preview && hasRequest))
accuracy = worse(accuracy, Accuracy.Approximate);
if (isStale || (preview && synced.invited))
accuracy = Accuracy.Unknown;
const summary = {
...synced,
...counts,
...(preview && { preview, timestamp: Math.max(synced.timestamp, preview.timestamp) }),
readMid: Math.max(synced.readMid, readMid),
peerReadMid: Math.max(synced.peerReadMid, peerReadMid),
pinned: preferences?.pinned ?? synced.pinned,
muted: preferences?.muted ?? synced.muted,
};
return [summary, accuracy];
}
function countUnread(synced, changes) {
const { received = [], sentMid = 0, readMid = 0 } = changes;
const [end, position, hasRead] = [endOf(synced), Math.max(synced.readMid, readMid), readMid > synced.readMid];
const newer = between(received, Math.max(end, position));
const countsOnlyNewer = synced.unread === 0 || sentMid > end || (hasRead && readMid >= end) || newer.length === UNREAD_MAX;
if (countsOnlyNewer)
return [count(newer), Accuracy.Exact];
const unread = Math.min(synced.unread + newer.length, UNREAD_MAX);
const sum = { unread, mentions: Math.min(synced.mentions + count(newer).mentions, unread) };
const keepsMentions = synced.mentions === 0 || synced.unread + newer.length <= UNREAD_MAX;
if (!hasRead && keepsMentions)
return [sum, Accuracy.Exact];
const older = between(received, position, end);
const hasAllUnread = synced.unread < UNREAD_MAX && between(received, synced.readMid, end).length === synced.unread;
const hasNoGap = older.length === end - position;
if (hasAllUnread || hasNoGap)
return [count([...older.slice(-synced.unread), ...newer]), Accuracy.Exact];
return [sum, hasRead ? Accuracy.Unknown : Accuracy.Approximate];
}
function count(unread) {
return { unread: unread.length, mentions: unread.filter(({ isMention }) => isMention).length };
}
