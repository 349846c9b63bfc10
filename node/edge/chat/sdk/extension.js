// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { toAccount } from "./address.js";
import { TimError } from "./errors.js";
import { toMessage } from "./model.js";
import { fromBase64, toMillis } from "./wire.js";
export const toTarget = ({ account, room }) => account === undefined ? { room } : { peer: toAccount(account) };
export const fromTarget = ({ peer = "", room }) => room === undefined ? { account: peer } : { room };
export function toSummary(wire, me) {
const { "tim.revision": revision, "tim.expired_mid": expired, ...extend } = wire.preview?.extend ?? {};
return {
key: wire.key,
conversation: fromTarget(wire),
timestamp: toMillis(wire.timestamp),
preview: wire.preview && toMessage({ ...wire.preview, extend }, me),
...(revision && { revision, expiredMid: Number(expired) || 0 }),
unread: wire.unread ?? 0,
mentions: wire.mentions ?? 0,
clearedMid: wire.clearedMid ?? 0,
readMid: wire.readMid ?? 0,
peerReadMid: wire.peerReadMid ?? 0,
pinned: wire.pinned ?? false,
muted: wire.muted ?? false,
encrypted: wire.encrypted ?? false,
contact: wire.contact,
topic: wire.topic,
members: wire.members,
moderator: wire.moderator ?? false,
closed: wire.closed ?? false,
historyHidden: wire.historyHidden ?? false,
announcement: wire.announcement ?? false,
invited: wire.invited ?? false,
invitedBy: wire.invitedBy,
mutedUntil: wire.mutedUntil ? toMillis(wire.mutedUntil) : undefined,
};
}
export function toHistoryMessage({ message, editedAt, reactions = [] }, me) {
return {
...toMessage(message, me),
...(message.udshow !== undefined && { udshow: message.udshow }),
...(message.extra && { extra: message.extra }),
editedAt: editedAt === undefined ? undefined : toMillis(editedAt),
editedAtNs: editedAt?.toString(),
reactions: reactions
.filter(({ text }) => text !== "")
.map(({ account, text, timestamp, data }) => ({
account,
text,
timestamp: toMillis(timestamp),
timestampNs: String(timestamp),
...(data && { data: fromBase64(data) }),
})),
};
}
export function toNotification({ event }) {
if (!event)
return undefined;
const [conversation, { account = "", mid = 0 }] = [fromTarget(event), event];
switch (event.kind) {
case "changed":
return ["changed", (event.peer ?? event.room) ? { conversation } : {}];
case "read":
return ["read", { conversation, account, mid }];
case "typing":
return ["typing", { conversation, account }];
case "pins":
return ["pins", { conversation }];
case "profile":
return ["profile", { account }];
case "rewind":
return ["rewind", { epoch: mid }];
default:
return undefined;
}
}
export function required(value, name) {
if (value === undefined)
throw new TimError("unsupported", `the server's response has no ${name}`);
return value;
}
