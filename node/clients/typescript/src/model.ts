// The types that applications see, and their conversion from and to the wire format.

import { toAccount } from "./address.ts";
import type { TimError } from "./errors.ts";
import type { ConversationSummary } from "./extension.ts";
import type { WaitingWrites } from "./network.ts";
import { fromUtf8 } from "./platform.ts";
import type { PrivateContact, PrivateMessage } from "./private_model.ts";
import { fromBase64, type Int64, type Payload, toBase64, toMillis } from "./wire.ts";

/** A direct chat or a room. With both IDs, a private message to one member of a room. */
export type Conversation = { account: string; room?: string } | { room: string; account?: undefined };

/** A string for use as a map key. A private message within a room belongs to the direct conversation. */
export const conversationId = ({ account, room }: Conversation) =>
  account === undefined ? `room:${room}` : `account:${toAccount(account)}`;

export interface Attachment {
  id: string;
  name: string;
  /** As the uploader declared it. */
  mediaType: string;
  /** In bytes. */
  size: number;
  /** An encrypted file's secret key. */
  key?: string;
  /** The hash of an encrypted file's upload. */
  sha256?: string;
}

/** A member of an encrypted room. Only those with `granted` receive keys. */
export interface Member {
  account: string;
  access: "granted" | "notAdmitted" | "identityChanged" | "noKeys";
  founder: boolean;
}

/** Neither field is set for plain content. */
export interface Protection {
  /**
   * Set if the content was end-to-end encrypted. `verified`: this account has verified the sender's fingerprint.
   * `retired`: it comes from a removed device, an earlier identity or a former member.
   */
  encrypted?: { verified: boolean; retired: boolean };
  /** Why there is no content: a reason of docs/protocols/encryption.md, and a sentence for users. */
  unreadable?: { reason: string; explanation: string };
}

export interface Content {
  text?: string;
  data?: Uint8Array;
  /** An application-defined content type, from -32768 to 32767. */
  udtype?: number;
  extend?: Record<string, string>;
  /** The `mid` of the message that this one replies to. */
  replyTo?: number;
  /** The result of `upload`. */
  attachment?: { id: string };
  /** The IDs of at most 50 accounts, or all members. The server sees them also in an encrypted conversation. */
  mentions?: string[] | "everyone";
  /**
   * Only in an edit: those that its text mentions and `mentions` does not. Each edit replaces them, and marks them as
   * unseen again.
   */
  addedMentions?: string[] | "everyone";
  /** Set if the sender has copied the message from another conversation. */
  forwarded?: boolean;
  /** Allows the recipient of a direct message to `burn` it. It has no effect between addresses. */
  burnable?: boolean;
}

/** A message, edit or reaction on its way out. `mid` is its target, and `id` the one that the application has chosen. */
export interface Outgoing {
  odType: number;
  content: Content;
  mid?: number;
  id?: number;
}

export interface Message extends Content, Protection {
  attachment?: Attachment;
  /** In the result of an encrypted `send`: the members that cannot read it. */
  excluded?: Member[];
  conversation: Conversation;
  /** The sender's account ID. With `backend`, the author to display, or `|system` if there is none. */
  from: string;
  /** Set if the backend has posted it to a room. It is then not the own message of `from`: see `isOwnMessage`. */
  backend?: boolean;
  /** With `backend`: set if it is never unread, and should cause no notification. */
  silent?: boolean;
  /** With `backend`: the only members who can read it. Undefined if all can. */
  visibleTo?: string[];
  /** Set if the server vouches that the sender is a bot. */
  bot?: boolean;
  /** A 64-bit integer in decimal, the same in every copy. */
  id: string;
  /** The position in the conversation. 0 for a transient message. */
  mid: number;
  /** Unix milliseconds. */
  timestamp: number;
  /** Unix nanoseconds in decimal. */
  timestampNs: string;
  /** 1 for a chat message, 5 for a transient one, 31 to 127 for an application-defined one. */
  odType: number;
  /** Set if the writer of this streamed message stopped before it had finished. */
  incomplete?: boolean;
}

/** A streamed message that is not stored yet. The `message` event with the same `from` and `id` replaces it. */
export interface GrowingMessage extends Pick<Message, "conversation" | "from" | "id"> {
  /** All of the text so far, or with `hasGap`, the text since the gap. */
  text: string;
  /** Whether earlier pieces are missing. */
  hasGap: boolean;
}

/** The fields that an edit replaces. */
export type EditedContent = Pick<Content, "text" | "data" | "extend" | "addedMentions">;

/** The new content of the message `mid`. Of several edits, the one with the latest timestamp applies. */
export type Edit = Pick<
  Message,
  "conversation" | "from" | "mid" | "timestamp" | "timestampNs" | keyof EditedContent | keyof Protection
>;

/** One account's reaction to a message. The one with the latest timestamp applies. */
export interface Reaction extends Pick<Message, "timestamp" | "timestampNs" | "data" | "extend" | "encrypted"> {
  account: string;
  /** Empty if the account has removed its reaction. */
  text: string;
}

export interface ReactionChange extends Reaction {
  conversation: Conversation;
  mid: number;
}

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
} as const;

export interface Notice {
  type: (typeof NOTICES)[keyof typeof NOTICES] | "other";
  /** The other account, if there is one. */
  account?: string;
  room?: string;
  text?: string;
}

export interface Presence {
  status?: string;
  show?: number;
  /** By convention, 1 requests the recipient's presence and 2 responds. */
  subStatus?: number;
  extend?: Record<string, string>;
}

export interface Profile {
  name?: string;
  nickName?: string;
  gender?: number;
  cover?: string;
  area?: string;
  photoTidAlbum?: string[];
  /** Set if the server vouches that the account is a bot. */
  readonly bot?: boolean;
  /** Set if the account has been deleted. Its messages may remain. It needs the option `extensions`. */
  readonly deleted?: boolean;
  /** The person's handle at a sign-on provider, which tells equal names apart. */
  readonly handle?: string;
  /** Set if a sign-on provider has refused the person, such as one who has left the company. */
  readonly deactivated?: boolean;
  /** The name under which the backend has declared the account. It needs `accounts.show_declared_names`. */
  readonly declaredName?: string;
  /** Only the server sets `tim.handle`, `tim.nameLocked`, `tim.declaredName` and `tim.deactivated`. */
  extend?: Record<string, string>;
  /** Unix nanoseconds. */
  readonly createtime?: Int64;
}

export interface Room {
  /** The name under which the backend has declared the room. The title to show is `topic`. */
  readonly name?: string;
  /** An application-defined 64-bit integer, in decimal. */
  readonly kind?: string;
  founder?: string;
  managers?: string[];
  topic?: string;
  label?: string;
  cover?: string;
  /** 1 for a private room, 2 for an open one. */
  gtype?: number;
  /** Who may mention everyone; absent means `members`. `configureRoom` sets it. */
  readonly mentionEveryone?: "members" | "leaders";
  extend?: Record<string, string>;
  /** Unix nanoseconds. */
  readonly createtime?: Int64;
}

export interface Events {
  /** A stored message from another account, or from another device of this one. */
  message: Message;
  transient: Message;
  /** A message from an administrator or a backend. */
  system: Omit<Message, "conversation" | "from">;
  revoked: { conversation: Conversation; mid: number };
  burned: { conversation: Conversation; mid: number };
  edited: Edit;
  reaction: ReactionChange;
  /** With the option `gaps`: messages and changes were left out. Discard the conversation's messages, and load its history. */
  gap: { conversation: Conversation };
  /** An account, possibly this one on another device, has read up to `mid`. */
  read: { conversation: Conversation; account: string; mid: number };
  typing: { conversation: Conversation; account: string };
  /** A friendship, a room or this account's preferences have changed. */
  changed: { conversation?: Conversation };
  /** A streamed message has grown. */
  growing: GrowingMessage;
  /** A growing message was not stored, or its pieces have stopped arriving. It can still grow again or be stored. */
  discarded: Pick<GrowingMessage, "conversation" | "from" | "id">;
  /** The conversation's pinned messages have changed. */
  pins: { conversation: Conversation };
  /** An account has changed its profile. */
  profile: { account: string };
  /** Another device has changed the account's keys, such as a private name. `encryption.names()` has the change. */
  keys: undefined;
  /** The server may have lost recent data, and assigns its `mid`s again. Discard every `mid`, and reload. */
  rewind: { epoch: number };
  /** The number of sessions that attend a room has changed. */
  viewers: { room: string; viewers: number };
  /** This session may have missed anything in an attended room. Discard its messages, attend again, and load them. */
  lagged: { room: string };
  /** `reason` is `withdrawn`, `banned`, or `unavailable`, after which `attend` can be retried. */
  attendanceEnded: { room: string; reason: string };
  /** The new value of `client.conversations`. */
  conversations: readonly ConversationSummary[];
  /** The new value of `client.network.waiting`. */
  waiting: readonly WaitingWrites[];
  /** The new value of the private contacts' `list`. */
  privateContacts: readonly PrivateContact[];
  /** A private contact's message is new or has changed. This client's own are included. */
  privateMessage: { contact: string; message: PrivateMessage };
  /** A frame of a subscribed virtual room. `from` is the room's owner. */
  stream: { room: string; from: string; dtype: number; data: Uint8Array };
  notice: Notice;
  presence: Presence & { account: string; offline: boolean };
  /** All offline messages have been delivered. Follows every login of an account. */
  synced: undefined;
  /** `error` is the cause of `reconnecting`, and of a `closed` that the application did not request. */
  state: { state: "connecting" | "online" | "reconnecting" | "closed"; error?: TimError };
  /** A failure that belongs to no pending call. */
  error: TimError;
}

export type Event = { [Name in keyof Events]: [Name, Events[Name]] }[keyof Events];

export const MsType = { System: 1, Direct: 2, Room: 3 } as const;
export const OdType = {
  Message: 1,
  Revoke: 2,
  Burn: 3,
  Notice: 4,
  Transient: 5,
  Edit: 20,
  Reaction: 21,
  Gap: 22,
} as const;

/** Keys of `extend` that have their own fields in `Message`. */
const Key = {
  ReplyTo: "tim.reply_to",
  Attachment: "tim.attachment",
  Name: "tim.attachment_name",
  MediaType: "tim.attachment_type",
  Size: "tim.attachment_size",
  Mentions: "tim.mentions",
  AddedMentions: "tim.added_mentions",
  Forwarded: "tim.forwarded",
  Burnable: "tim.burnable",
  Bot: "tim.bot",
  Deleted: "tim.deleted",
  Handle: "tim.handle",
  Deactivated: "tim.deactivated",
  DeclaredName: "tim.declaredName",
  Incomplete: "tim.incomplete",
} as const;
/** The sender of the backend's messages. No account can have this ID. */
export const BACKEND = "|system";
const EVERYONE = "*";
/** The server's limits, which it cannot enforce inside an encrypted message. */
const MENTIONS_MAX = 50;
const ID_LENGTH_MAX = 64;

type Mentions = NonNullable<Content["mentions"]>;

const toMentions = (list: string): Mentions =>
  list === EVERYONE ? "everyone" : list.split(",", MENTIONS_MAX).filter(({ length }) => length <= ID_LENGTH_MAX);

/** Whether `account` has sent the message itself. The backend can post one that only displays it as the author. */
export const isOwnMessage = ({ from, backend }: Pick<Message, "from" | "backend">, account: string): boolean =>
  from === account && !backend;

/** Whether someone else has mentioned `account` in this message or its latest edit, by its ID or as one of everyone. */
export const mentionsAccount = (
  message: Pick<Message, "from" | "backend" | "mentions" | "addedMentions">,
  account: string,
): boolean =>
  !isOwnMessage(message, account) &&
  [message.mentions, message.addedMentions].some((each) => each === "everyone" || each?.includes(account));

/** Returns `extend` with the mentions and the marks, which it holds in both plain and encrypted messages. */
export function toExtend({ extend, mentions, addedMentions, forwarded, burnable }: Content): Content["extend"] {
  const add = (key: string, value: Mentions = []) => {
    if (value.length > 0) extend = { ...extend, [key]: value === "everyone" ? EVERYONE : value.join() };
  };
  add(Key.Mentions, mentions);
  add(Key.AddedMentions, addedMentions);
  if (burnable) extend = { ...extend, [Key.Burnable]: "1" };
  return forwarded ? { ...extend, [Key.Forwarded]: "1" } : extend;
}

/** The inverse of `toExtend`. */
export function fromExtend(
  keys: Content["extend"] = {},
): Pick<Content, "extend" | "mentions" | "addedMentions" | "forwarded" | "burnable"> {
  const {
    [Key.Mentions]: accounts,
    [Key.AddedMentions]: added,
    [Key.Forwarded]: forwarded,
    [Key.Burnable]: burnable,
    ...extend
  } = keys;
  return {
    extend: Object.keys(extend).length > 0 ? extend : undefined,
    ...(accounts && { mentions: toMentions(accounts) }),
    ...(added && { addedMentions: toMentions(added) }),
    ...(forwarded === "1" && { forwarded: true }),
    ...(burnable === "1" && { burnable: true }),
  };
}

/** Returns an ID for `send`. It has to be unique, not secret, and stays below 2^53. */
export const newMessageId = (): string => String(1 + Math.floor(Math.random() * 2 ** 52));

export function checkMessageId(id?: string | number): void {
  if (id !== undefined && !(/^[1-9]\d*$/.test(String(id)) && Number.isSafeInteger(Number(id)))) {
    throw new RangeError(`id must be an integer from 1 to ${Number.MAX_SAFE_INTEGER}; got ${id}`);
  }
}

export const asContent = (content: string | Content): Content =>
  typeof content === "string" ? { text: content } : content;

export function toWire({ account, room }: Conversation, odType: number, content: Content = {}): Payload {
  let extend = toExtend(content);
  if (content.replyTo !== undefined) extend = { ...extend, [Key.ReplyTo]: String(content.replyTo) };
  if (content.attachment) extend = { ...extend, [Key.Attachment]: content.attachment.id };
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

/** Whether a frame refers to a message or a position by `mid`. */
export const namesMid = ({ mid, after, extend }: Payload & { after?: unknown }): boolean =>
  (mid ?? after ?? extend?.[Key.ReplyTo]) !== undefined;

export function toMessage(wire: Payload, me: string): Message {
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
    // Only the server can name this sender, while any client could write the keys.
    ...(from === BACKEND && room ? fromBackendExtend : fromWireExtend)(wire.extend),
  };
}

function fromBackendExtend(keys: Record<string, string> = {}): Partial<Message> {
  const { "tim.from": from, "tim.silent": silent, "tim.visible_to": member, ...extend } = keys;
  return {
    ...fromWireExtend(extend),
    backend: true,
    ...(from && { from }),
    ...(silent === "1" && { silent: true }),
    ...(member && { visibleTo: [member] }),
  };
}

function fromWireExtend(keys: Record<string, string> = {}): Partial<Message> {
  const {
    [Key.ReplyTo]: replyTo,
    [Key.Attachment]: id,
    [Key.Name]: name = "",
    [Key.MediaType]: mediaType = "",
    [Key.Size]: size,
    [Key.Bot]: bot,
    [Key.Incomplete]: incomplete,
    ...extend
  } = keys;
  return {
    ...fromExtend(extend),
    ...(bot === "1" && { bot: true }),
    ...(incomplete === "1" && { incomplete: true }),
    replyTo: Number(replyTo) || undefined,
    attachment: id === undefined ? undefined : { id, name, mediaType, size: Number(size) || 0 },
  };
}

/** The key of a room's `extend` that holds `mentionEveryone`. */
const MENTION_EVERYONE = "tim.mention_everyone";

export function toRoom(wire: Room & Pick<Payload, "extra">): Room {
  const name = wire.extra?.["tim.name"];
  const room = {
    ...wire,
    ...(name && { name: fromUtf8(fromBase64(name)) }),
    // It arrives as a number unless it is large.
    ...(wire.kind !== undefined && { kind: String(wire.kind) }),
  };
  const { [MENTION_EVERYONE]: rule, ...extend } = wire.extend ?? {};
  return rule === "members" || rule === "leaders" ? { ...room, extend, mentionEveryone: rule } : room;
}

/** Only the flags in `extend` count, which the server sets. */
export const toProfile = (wire: Profile): Profile => ({
  ...wire,
  ...(wire.extend?.[Key.Bot] === "1" && { bot: true }),
  ...(wire.extend?.[Key.Deleted] === "1" && { deleted: true }),
  ...(wire.extend?.[Key.Handle] && { handle: wire.extend[Key.Handle] }),
  ...(wire.extend?.[Key.Deactivated] && { deactivated: true }),
  ...(wire.extend?.[Key.DeclaredName] && { declaredName: wire.extend[Key.DeclaredName] }),
});

export function toEdit(message: Message): Edit {
  const { conversation, from, mid, timestamp, timestampNs, text, data, extend, encrypted, unreadable } = message;
  const protection = { ...(encrypted && { encrypted }), ...(unreadable && { unreadable }) };
  const added = message.addedMentions && { addedMentions: message.addedMentions };
  return { conversation, from, mid, timestamp, timestampNs, text, data, extend, ...added, ...protection };
}

export function toReactionChange({
  conversation,
  from,
  mid,
  timestamp,
  timestampNs,
  text = "",
  data,
  extend,
  encrypted,
}: Message): ReactionChange {
  const optional = { ...(data && { data, extend }), ...(encrypted && { encrypted }) };
  return { conversation, mid, account: from, text, timestamp, timestampNs, ...optional };
}

export function toEvent(wire: Payload, me: string): Event {
  const message = toMessage(wire, me);
  const { conversation, from, ...rest } = message;
  if (wire.msType === MsType.System) return ["system", rest];
  switch (wire.odType) {
    case OdType.Revoke:
      return ["revoked", { conversation, mid: message.mid }];
    case OdType.Burn:
      return ["burned", { conversation, mid: message.mid }];
    case OdType.Edit:
      return ["edited", toEdit(message)];
    case OdType.Reaction:
      return ["reaction", toReactionChange(message)];
    case OdType.Gap:
      return ["gap", { conversation }];
    case OdType.Notice: {
      const type = NOTICES[wire.bnType as keyof typeof NOTICES] ?? "other";
      const account = (from === me ? wire.toTid?.node : from) || undefined;
      return ["notice", { type, account, room: conversation.room, text: message.text }];
    }
    default:
      return [wire.odType === OdType.Transient ? "transient" : "message", message];
  }
}

export function toStream({ VNode = "", fromNode = "", dtype = 0, body = "" }: Payload): Event {
  return ["stream", { room: VNode, from: fromNode, dtype, data: fromBase64(body) }];
}

export function toPresence({ fromTid, offline = false, status, show, subStatus, extend }: Payload): Event {
  return ["presence", { account: fromTid?.node ?? "", offline, status, show, subStatus, extend }];
}
