// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { OdType } from "./model.js";
const UNSENT = Number.MAX_SAFE_INTEGER;
const REPLICATED_MID_MIN = 2 ** 32;
const NO_CONTENT = Object.fromEntries("text data udtype extend extra replyTo attachment mentions forwarded incomplete editedAt editedAtNs unreadable"
.split(" ")
.map((name) => [name, undefined]));
let nextKey = 0;
export const isUnsent = ({ state }) => state === "sending" || state === "failed";
export const isPending = (item) => isUnsent(item) || item.state === "growing";
const nanoseconds = ({ timestamp, timestampNs }) => (timestampNs || `${timestamp}000000`).padStart(20, "0");
const isOlder = (one, other) => other !== undefined && nanoseconds(one) < nanoseconds(other);
export class TimelineState {
items = [];
gaps = [[1, Infinity]];
floor = 0;
newest = 0;
rewinds = 0;
#log;
get loading() {
return this.#log !== undefined;
}
find(mid) {
for (let index = this.items.length; index-- > 0;)
if (this.items[index]?.mid === mid)
return this.items[index];
return undefined;
}
add(message, unsent) {
this.#dropIfReused(message);
this.#log?.push(() => this.add(message));
this.#store(message, unsent);
}
restore(messages) {
for (const message of messages)
if (this.covers(message.mid))
this.items.push(this.fill({}, message));
this.newest = Math.max(this.newest, messages.at(-1)?.mid ?? 0);
for (const item of this.items)
if (item.state === "failed" && item.position < 1)
item.position = this.newest + 0.5;
this.#sort();
}
edit(edit) {
const { mid, from, text, data, extend, timestamp: editedAt, timestampNs: editedAtNs, encrypted, unreadable } = edit;
this.change(mid, (item) => {
if (from !== item.from || isOlder(edit, { timestamp: item.editedAt ?? 0, timestampNs: item.editedAtNs }))
return;
if (encrypted && !item.attachment?.key)
item.attachment = undefined;
Object.assign(item, { text, data, extend, editedAt, editedAtNs, encrypted, unreadable });
});
}
react(change) {
const { mid, account, text, timestamp, timestampNs } = change;
this.change(mid, ({ reactions }) => {
if (!isOlder(change, reactions.get(account)))
reactions.set(account, { text, timestamp, timestampNs });
});
}
erase(mid) {
this.change(mid, (item) => Object.assign(item, NO_CONTENT, { state: "erased", reactions: new Map() }));
}
async load(request, place) {
this.beginPage();
try {
this.endPage(await request, place);
}
finally {
this.#log = undefined;
}
}
beginPage() {
this.#log = [];
}
endPage(page, place) {
const [log, { before = Infinity, after, more }] = [this.#log, page];
this.#log = undefined;
if (!log)
return;
const byMid = new Map();
for (const message of page.messages)
if (!byMid.has(message.mid))
byMid.set(message.mid, message);
for (const message of byMid.values())
this.#dropIfReused(message);
place?.(page);
const [low, high] = after === undefined
? [more ? Math.min(...byMid.keys()) : 1, before - 1]
: [after + 1, more ? Math.max(...byMid.keys()) : Infinity];
const isGone = (mid) => mid >= low && mid <= high && byMid.get(mid)?.odType !== OdType.Message;
this.items = this.items.filter(({ state, mid }) => state !== "sent" || !isGone(mid));
if (low < Infinity && low <= high)
this.#close(low, high);
for (const message of byMid.values()) {
const known = this.find(message.mid);
const staysReadable = message.unreadable && !known?.unreadable && known?.editedAtNs === message.editedAtNs;
if (known?.state === "sent" && !staysReadable)
this.fill(known, message);
this.#store(message);
}
for (const change of log)
change();
}
stale(after = 0) {
this.#log = undefined;
this.#open(after + 1, Infinity);
}
clearUpTo(mid) {
if (mid <= this.floor)
return;
this.floor = mid;
this.unload(mid);
this.#close(1, mid);
}
unload(mid) {
this.items = this.items.filter((item) => isPending(item) || item.position > mid);
this.#open(1, mid);
}
reset() {
this.#log = undefined;
this.unload(Infinity);
}
rewound() {
this.floor = 0;
this.dropFrom(1);
this.reset();
}
queue(content) {
const earlier = this.#pending(content, isUnsent);
if (earlier)
this.discard(earlier);
return this.insert({ timestamp: Date.now(), ...content, state: "sending", position: UNSENT });
}
fail(item, note) {
if (!isUnsent(item))
return;
Object.assign(item, { state: "failed", note, position: this.newest + 0.5 }).version++;
this.#sort();
}
discard(item) {
this.items = this.items.filter((other) => other !== item);
}
grow(from, id, text) {
const fields = { from, id, state: "growing", position: UNSENT - 1, timestamp: Date.now() };
Object.assign(this.#growing(fields) ?? this.insert(fields), { text }).version++;
}
stopGrowing(from, id) {
const item = this.#growing({ from, id });
if (item)
this.discard(item);
}
covers(mid) {
return mid > this.floor;
}
copiesOf(mid) {
return [this.find(mid)];
}
change(mid, apply) {
const change = () => {
for (const item of this.copiesOf(mid)) {
if (item?.state !== "sent")
continue;
apply(item);
item.version++;
}
};
this.#log?.push(change);
change();
}
insert(fields) {
const item = { mid: 0, ...fields, key: String(nextKey++), version: 0, reactions: new Map() };
this.items.push(item);
this.#sort();
return item;
}
fill(item, { reactions = [], ...message }) {
return Object.assign(item, NO_CONTENT, message, {
key: item.key ?? String(nextKey++),
state: "sent",
position: message.mid,
version: (item.version ?? 0) + 1,
reactions: new Map(reactions.map(({ account, ...reaction }) => [account, reaction])),
encrypted: message.encrypted,
note: undefined,
upload: undefined,
});
}
dropFrom(lost) {
this.rewinds++;
this.stale(lost - 1);
this.newest = Math.min(this.newest, lost - 1);
this.items = this.items.filter((item) => isPending(item) || item.position <= lost - 1);
for (const item of this.items.filter(isUnsent)) {
if ((item.replyTo ?? 0) >= lost)
Object.assign(item, { replyTo: undefined }).version++;
if (item.position > lost)
item.position = UNSENT;
}
this.#sort();
}
#store(message, unsent = this.#pending(message, isUnsent)) {
const { mid, odType } = message;
const [growing, isKnown] = [this.#growing(message), this.find(mid) !== undefined];
this.newest = Math.max(this.newest, mid);
if (growing)
this.discard(growing);
if (unsent && !isUnsent(unsent))
return;
if (unsent)
this.discard(unsent);
const item = this.fill(unsent ?? { ...growing, key: undefined }, message);
if (isKnown || odType !== OdType.Message || !this.covers(mid))
return;
this.items.push(item);
this.#sort();
}
#dropIfReused({ id, mid, from }) {
const known = mid > 0 && mid < REPLICATED_MID_MIN ? this.find(mid) : undefined;
if (known && (known.id !== id || known.from !== from))
this.dropFrom(mid);
}
#pending({ from, id }, is) {
return id ? this.items.find((item) => is(item) && item.id === id && item.from === from) : undefined;
}
#growing(name) {
return this.#pending(name, ({ state }) => state === "growing");
}
#open(from, to) {
let [low, high] = [Math.max(from, this.floor + 1), to];
if (low > high)
return;
const apart = this.gaps.filter(([start, end]) => {
if (end + 1 < low || start - 1 > high)
return true;
[low, high] = [Math.min(low, start), Math.max(high, end)];
return false;
});
this.gaps = [...apart, [low, high]].sort(([one], [other]) => one - other);
}
#close(low, high) {
const rest = ([start, end]) => [
[start, Math.min(end, low - 1)],
[Math.max(start, high + 1), end],
];
this.gaps = this.gaps.flatMap(rest).filter(([start, end]) => start <= end && start < Infinity);
}
#sort() {
this.items.sort((one, other) => one.position - other.position || Number(one.key) - Number(other.key));
}
}
