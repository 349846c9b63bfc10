// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { toAccount } from "./address.js";
import { fromBase64, toBase64, toMillis } from "./wire.js";
export const conversationId = ({ account, room }) => account === undefined ? `room:${room}` : `account:${toAccount(account)}`;
const NOTICES = {
4: "friendRequest",
5: "friendAdded",
6: "friendRemoved",
7: "blocked",
9: "joinRequest",
10: "joined",
11: "joinRejected",
12: "addedToRoom",
13: "removedFromRoom",
};
export const MsType = { System: 1, Direct: 2, Room: 3 };
export const OdType = { Message: 1, Revoke: 2, Burn: 3, Notice: 4, Transient: 5, Edit: 20, Reaction: 21 };
const Key = {
ReplyTo: "tim.reply_to",
Attachment: "tim.attachment",
Name: "tim.attachment_name",
MediaType: "tim.attachment_type",
Size: "tim.attachment_size",
Mentions: "tim.mentions",
Forwarded: "tim.forwarded",
Incomplete: "tim.incomplete",
};
const EVERYONE = "*";
const MENTIONS_MAX = 50;
const ID_LENGTH_MAX = 64;
const toAccounts = (list) => list.split(",", MENTIONS_MAX).filter(({ length }) => length <= ID_LENGTH_MAX);
export const mentionsAccount = ({ from, mentions }, account) => from !== account && (mentions === "everyone" || Boolean(mentions?.includes(account)));
export function toExtend({ extend, mentions = [], forwarded }) {
const accounts = mentions === "everyone" ? EVERYONE : mentions.join();
if (accounts)
extend = { ...extend, [Key.Mentions]: accounts };
return forwarded ? { ...extend, [Key.Forwarded]: "1" } : extend;
}
export function fromExtend(keys = {}) {
const { [Key.Mentions]: accounts, [Key.Forwarded]: forwarded, ...extend } = keys;
return {
extend: Object.keys(extend).length > 0 ? extend : undefined,
...(accounts && { mentions: accounts === EVERYONE ? "everyone" : toAccounts(accounts) }),
...(forwarded === "1" && { forwarded: true }),
};
}
export const newMessageId = () => String(1 + Math.floor(Math.random() * 2 ** 52));
export const asContent = (content) => typeof content === "string" ? { text: content } : content;
export function toWire({ account, room }, odType, content = {}) {
let extend = toExtend(content);
if (content.replyTo !== undefined)
extend = { ...extend, [Key.ReplyTo]: String(content.replyTo) };
if (content.attachment)
extend = { ...extend, [Key.Attachment]: content.attachment.id };
return {
msType: account === undefined ? MsType.Room : MsType.Direct,
odType,
toTid: account === undefined ? undefined : { node: toAccount(account) },
roomTid: room === undefined ? undefined : { node: room },
dataString: content.text,
dataBinary: content.data && toBase64(content.data),
udtype: content.udtype,
extend,
};
}
export const namesMid = ({ mid, after, extend }) => (mid ?? after ?? extend?.[Key.ReplyTo]) !== undefined;
export function toMessage(wire, me) {
const [from, room, timestamp] = [wire.fromTid?.node ?? "", wire.roomTid?.node, wire.timestamp ?? 0];
const account = from === me ? (wire.toTid?.node ?? "") : from;
return {
conversation: room === undefined ? { account } : wire.msType === MsType.Room ? { room } : { account, room },
from,
id: String(wire.id ?? 0),
mid: wire.mid ?? 0,
timestamp: toMillis(timestamp),
timestampNs: String(timestamp),
odType: wire.odType ?? 0,
text: wire.dataString,
data: wire.dataBinary === undefined ? undefined : fromBase64(wire.dataBinary),
udtype: wire.udtype,
...fromWireExtend(wire.extend),
};
}
function fromWireExtend(keys = {}) {
const { [Key.ReplyTo]: replyTo, [Key.Attachment]: id, [Key.Name]: name = "", [Key.MediaType]: mediaType = "", [Key.Size]: size, [Key.Incomplete]: incomplete, ...extend } = keys;
return {
...fromExtend(extend),
...(incomplete === "1" && { incomplete: true }),
replyTo: Number(replyTo) || undefined,
attachment: id === undefined ? undefined : { id, name, mediaType, size: Number(size) || 0 },
};
}
export function toEdit(message) {
const { conversation, from, mid, timestamp, timestampNs, text, data, extend, encrypted, unreadable } = message;
const protection = { ...(encrypted && { encrypted }), ...(unreadable && { unreadable }) };
return { conversation, from, mid, timestamp, timestampNs, text, data, extend, ...protection };
}
export function toReactionChange({ conversation, from, mid, timestamp, timestampNs, text = "", data, extend, encrypted, }) {
const optional = { ...(data && { data, extend }), ...(encrypted && { encrypted }) };
return { conversation, mid, account: from, text, timestamp, timestampNs, ...optional };
}
export function toEvent(wire, me) {
const message = toMessage(wire, me);
const { conversation, from, ...rest } = message;
if (wire.msType === MsType.System)
return ["system", rest];
switch (wire.odType) {
case OdType.Revoke:
return ["revoked", { conversation, mid: message.mid }];
case OdType.Burn:
return ["burned", { conversation, mid: message.mid }];
case OdType.Edit:
return ["edited", toEdit(message)];
case OdType.Reaction:
return ["reaction", toReactionChange(message)];
case OdType.Notice: {
const type = NOTICES[wire.bnType] ?? "other";
const account = (from === me ? wire.toTid?.node : from) || undefined;
return ["notice", { type, account, room: conversation.room, text: message.text }];
}
default:
return [wire.odType === OdType.Transient ? "transient" : "message", message];
}
}
export function toStream({ VNode = "", fromNode = "", dtype = 0, body = "" }) {
return ["stream", { room: VNode, from: fromNode, dtype, data: fromBase64(body) }];
}
export function toPresence({ fromTid, offline = false, status, show, subStatus, extend }) {
return ["presence", { account: fromTid?.node ?? "", offline, status, show, subStatus, extend }];
}
