// The structs of command 98, and their conversion to the types that applications see. Times become Unix milliseconds.

import { toAccount } from "./address.ts";
import { TimError } from "./errors.ts";
import {
  type Attachment,
  type Conversation,
  type Event,
  type Message,
  type Profile,
  type Reaction,
  toMessage,
} from "./model.ts";
import { fromBase64, type Int64, type Payload, toMillis } from "./wire.ts";

/** `incoming` and `outgoing` are open friend requests. `blocked` means that this account has blocked the other. */
export type Contact = "friend" | "incoming" | "outgoing" | "blocked" | "self" | "none";

/** A mention of this account that its read position does not cover. */
export interface UnseenMention {
  /** The message to show. */
  mid: number;
  /** The read position that marks it as seen. After an edit that has added the mention, it can exceed every `mid`. */
  readMid: number;
}

/** Omitted fields keep their values. */
export interface Preferences {
  pinned?: boolean;
  muted?: boolean;
  markedUnread?: boolean;
}

export interface MentionOptions {
  /** Default: all of the account's conversations. */
  conversation?: Conversation;
  /** The `next` of the previous page. */
  token?: string;
  /** At most 100. Default: 50. */
  limit?: number;
}

export interface MentionPage {
  /** Newest first. It can be short or empty before the last page. */
  messages: HistoryMessage[];
  /** The `token` for the next page. Undefined on the last one. */
  next?: string;
}

/** An item of the conversation list. */
export interface ConversationSummary {
  /** The opaque name that `ConversationPage.removed` uses. */
  key: string;
  conversation: Conversation;
  /** The time of the latest activity. */
  timestamp: number;
  /** The newest message or the open friend request, without `data`. Its text may be cut at 256 bytes. */
  preview?: Message;
  /** At most 100. */
  unread: number;
  /** The number of `unseenMentions`. */
  mentions: number;
  /** The newest 100, oldest first, however many messages follow. Undefined if there is none, and before version 0.8.0. */
  unseenMentions?: readonly UnseenMention[];
  /** Set if this account has marked the conversation as unread. It changes neither `unread` nor `readMid`. */
  markedUnread?: boolean;
  /** The newest message that this account has cleared, or 0. Delete local copies up to it. */
  clearedMid: number;
  /** With `localStore`: the newest message that has expired. Delete local copies up to it. */
  expiredMid?: number;
  /** With `localStore`: delete all local copies when it changes. */
  revision?: string;
  /** The newest message that this account has read, or 0. */
  readMid: number;
  /** The newest message that the other account of a direct conversation has read, or 0. */
  peerReadMid: number;
  pinned: boolean;
  /** Whether this account has turned notifications off. */
  muted: boolean;
  /** Whether the server reports it as end-to-end encrypted. The preview is then a placeholder. */
  encrypted: boolean;
  /** Direct conversations only. */
  contact?: Contact;
  /** Rooms only, like the fields below. */
  topic?: string;
  /** The name under which the backend has declared the room. */
  name?: string;
  /** An application-defined 64-bit integer, in decimal. */
  kind?: string;
  /** The room's application-defined strings, up to 1 KiB. */
  extend?: Record<string, string>;
  /** Set if `extend` lacks its largest entries. The room's details have them all. */
  extendTruncated?: boolean;
  /** Set if the backend has archived the room. Only `archivedRooms` lists it then. */
  archived?: boolean;
  /** The pause that the room demands between two messages of a member who is no moderator. */
  slowModeSeconds?: number;
  members?: number;
  /** Whether this account is the founder or a manager. */
  moderator: boolean;
  closed: boolean;
  historyHidden: boolean;
  /** Whether only the founder and the managers can send. */
  announcement: boolean;
  /** Whether this account is invited, and not a member yet. */
  invited: boolean;
  invitedBy?: string;
  /** When a moderator's mute of this account ends. */
  mutedUntil?: number;
}

export interface ConversationPage {
  conversations: ConversationSummary[];
  removed: string[];
  /** Pass it to get the next page, or later to get the changes. */
  token: string;
  more: boolean;
}

/** A message with the content of its latest edit. */
export interface HistoryMessage extends Message {
  editedAt?: number;
  /** `editedAt` in nanoseconds, to compare with an `Edit`'s `timestampNs`. */
  editedAtNs?: string;
  /** At most one per account. Removed reactions are omitted. */
  reactions: Reaction[];
  /** With `countReactions`, and in a timeline: the counts of those that `reactions` leaves out. Never this account's. */
  moreReactions?: ReactionCount[];
  /** Fields that other clients can set. The values of `extra` are base64. */
  udshow?: number;
  extra?: Record<string, string>;
}

export interface ReactionCount {
  /** An empty text stands for all reactions that have no count of their own. */
  text: string;
  count: number;
}

export interface ReactionPage {
  /** In no particular order. It can be empty although another page follows. */
  reactions: Reaction[];
  /** Set if another page follows. */
  token?: string;
}

export interface HistoryPage {
  /** Newest first, or with `after`, oldest first. */
  messages: HistoryMessage[];
  more: boolean;
}

export interface Device {
  id: string;
  resource?: string;
  /** Updated at most once a day. */
  lastLogin: number;
  current: boolean;
}

/** An open invitation to a room. */
export interface RoomInvitation {
  account: string;
  /** Undefined if the server no longer knows the inviter. */
  invitedBy?: string;
  timestamp: number;
}

/** The settings of the people directory that apply to this account. */
export interface DirectorySettings {
  /** Whether `searchPeople` and `searchRooms` work. */
  enabled: boolean;
  /** Whether other users' searches omit this account. */
  unlisted: boolean;
  /** Whether this account can write to one that is not its friend. */
  nonFriendMessages: boolean;
  /** Set if `watchPresence` works. */
  presence?: boolean;
}

export interface DirectoryOptions {
  /** The `next` of the previous page for the same text. */
  token?: string;
  /** 1 to 50. Default: 20. */
  limit?: number;
}

export interface DirectoryPage {
  /** The `token` for the next page. Undefined on the last one. */
  next?: string;
  /** Set while the server is still indexing existing names, so that matches may be missing. */
  partial?: boolean;
}

export interface Person {
  account: string;
  /** The display name. Its owner chooses it, and it is not unique. */
  name: string;
}

export interface PeoplePage extends DirectoryPage {
  people: Person[];
}

export interface OpenRoomPage extends DirectoryPage {
  rooms: OpenRoom[];
}

export interface OpenRoom {
  room: string;
  topic: string;
  members: number;
}

/** A declared room that this session attends. */
export interface AttendedRoom
  extends Pick<ConversationSummary, "topic" | "kind" | "extend" | "slowModeSeconds" | "closed" | "announcement"> {
  /** Its ID. */
  room: string;
  name: string;
  /** With `writers`, watchers that have an account can also send and react. */
  audience: "readers" | "writers";
  /** The number of sessions that attend it, a few seconds ago. */
  viewers: number;
  member: boolean;
  cover?: string;
}

/** The part of a profile that watchers see. */
export type Author = Pick<Profile, "name" | "nickName" | "cover">;

export interface Limits {
  /** 0 if the server stores no attachments. */
  attachmentBytesMax: number;
  attachmentQuotaBytes: number;
  attachmentUsedBytes: number;
}

export interface PushInfo {
  /** Empty if the server sends no push notifications. */
  providers: ("web" | "apns" | "fcm")[];
  /** The `applicationServerKey` for Web Push, in base64url. */
  vapidKey?: string;
}

/** Fields of an `RTCConfiguration`, and the server's clock. */
export interface IceServers {
  iceServers: { urls: string[]; username?: string; credential?: string }[];
  iceTransportPolicy: "all" | "relay";
  serverTime: number;
}

interface Target {
  peer?: string;
  room?: string;
}

type Converted = "key" | "conversation" | "timestamp" | "preview" | "mutedUntil" | "kind";
export interface WireConversation extends Target, Partial<Omit<ConversationSummary, Converted>> {
  key: string;
  timestamp: Int64;
  preview?: Payload;
  mutedUntil?: Int64;
  kind?: Int64;
  /** With `markedUnread`: it lets a request remove this mark, and no later one. */
  checkpoint?: string;
}

interface WireReaction {
  account: string;
  text: string;
  timestamp: Int64;
  data?: string;
}

interface WireHistoryItem {
  message: Payload;
  editedAt?: Int64;
  reactions?: WireReaction[];
  moreReactions?: ReactionCount[];
}

export interface Response {
  event?: Target & {
    kind: string;
    account?: string;
    mid?: number;
    messageId?: Int64;
    offset?: number;
    text?: string;
    rewindEpoch?: number;
    viewers?: number;
    reason?: string;
    receipts?: { account: string; mid: number }[];
  };
  more?: boolean;
  token?: string;
  conversations?: WireConversation[];
  removed?: string[];
  messages?: WireHistoryItem[];
  reactions?: WireReaction[];
  receipts?: { account: string; mid: number }[];
  attachment?: Attachment & { path: string; expiresAt: Int64; resumable?: boolean };
  devices?: (Omit<Device, "lastLogin"> & { lastLogin: Int64 })[];
  limits?: Limits;
  push?: PushInfo;
  records?: unknown[];
  epoch?: string;
  network?: object;
  account?: string;
  room?: string;
  expiresAt?: Int64;
  mid?: number;
  ice?: IceServers;
  directory?: DirectorySettings;
  people?: Person[];
  openRooms?: OpenRoom[];
  invitations?: { account: string; invitedBy?: string; timestamp: Int64 }[];
  /** With `allowPartial`: the list has skipped the conversations of a failed database. */
  partial?: boolean;
  /** With `shortToken`: stands for the new token in the next request to this node. */
  tokenHandle?: string;
  /** With `shortToken`, in place of `token`: the text to append to the previous one. */
  tokenSuffix?: string;
  temporaryPassword?: boolean;
  settings?: string;
  attended?: Omit<AttendedRoom, "kind"> & { kind?: Int64 };
  authors?: (Author & { account: string })[];
  linkPreview?: { room: string; topic?: string; members: number; invitedBy: string };
}

export const toTarget = ({ account, room }: Conversation): Target =>
  account === undefined ? { room } : { peer: toAccount(account) };

/** The `room` of a `watch`. For what is no conversation it is invalid, so the node refuses that as in other requests. */
export const toWatchedRoom = (conversation?: Conversation): string | undefined =>
  conversation && conversation.account === undefined ? (conversation.room ?? "") : undefined;

export const fromTarget = ({ peer = "", room }: Target): Conversation =>
  room === undefined ? { account: peer } : { room };

/** Returns the markers, and the preview without them. A saved list can have them in the preview's `extend`. */
function markersOf(wire: WireConversation) {
  const { "tim.revision": revision, "tim.expired_mid": expired, ...extend } = wire.preview?.extend ?? {};
  return {
    revision: wire.revision ?? revision,
    expiredMid: Number(wire.expiredMid ?? expired) || 0,
    preview: wire.preview && { ...wire.preview, extend },
  };
}

export function toSummary(wire: WireConversation, me: string): ConversationSummary {
  const { revision, expiredMid, preview } = markersOf(wire);
  return {
    key: wire.key,
    conversation: fromTarget(wire),
    timestamp: toMillis(wire.timestamp),
    preview: preview && toMessage(preview, me),
    // Without a preview, a store discards its messages and its revision.
    ...(preview && revision && { revision, expiredMid }),
    ...(expiredMid > 0 && { expiredMid }),
    unread: wire.unread ?? 0,
    mentions: wire.mentions ?? 0,
    unseenMentions: wire.unseenMentions,
    markedUnread: wire.markedUnread,
    clearedMid: wire.clearedMid ?? 0,
    readMid: wire.readMid ?? 0,
    peerReadMid: wire.peerReadMid ?? 0,
    pinned: wire.pinned ?? false,
    muted: wire.muted ?? false,
    encrypted: wire.encrypted ?? false,
    contact: wire.contact,
    topic: wire.topic,
    name: wire.name,
    kind: wire.kind?.toString(),
    extend: wire.extend,
    extendTruncated: wire.extendTruncated,
    archived: wire.archived,
    slowModeSeconds: wire.slowModeSeconds,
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

/** Returns the mentions that a read position leaves unseen. It is the same array if that is all of them. */
export function unseenAfter(mentions: readonly UnseenMention[] | undefined, position: number) {
  const left = mentions?.filter(({ readMid }) => readMid > position) ?? [];
  return left.length === 0 ? undefined : left.length === mentions?.length ? mentions : left;
}

export const toReactions = (reactions: WireReaction[] = []): Reaction[] =>
  reactions
    .filter(({ text }) => text !== "")
    .map(({ account, text, timestamp, data }) => ({
      account,
      text,
      timestamp: toMillis(timestamp),
      timestampNs: String(timestamp),
      ...(data && { data: fromBase64(data) }),
    }));

export function toHistoryMessage(item: WireHistoryItem, me: string): HistoryMessage {
  const { message, editedAt, reactions, moreReactions } = item;
  return {
    ...toMessage(message, me),
    ...(message.udshow !== undefined && { udshow: message.udshow }),
    ...(message.extra && { extra: message.extra }),
    editedAt: editedAt === undefined ? undefined : toMillis(editedAt),
    editedAtNs: editedAt?.toString(),
    reactions: toReactions(reactions),
    ...(moreReactions && { moreReactions }),
  };
}

/** Returns nothing for an event of a later protocol version. */
export function toNotification({ event }: Response): Event | undefined {
  if (!event) return undefined;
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
    case "keys":
      return ["keys", undefined];
    case "rewind":
      return ["rewind", { epoch: event.rewindEpoch ?? 0 }];
    default:
      return undefined;
  }
}

export function required<Value>(value: Value | undefined, name: string): Value {
  if (value === undefined) throw new TimError("unsupported", `the server's response has no ${name}`);
  return value;
}
