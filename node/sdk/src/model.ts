// The types that applications see, and their conversion from and to the wire format.

import type { TimError } from "./errors.ts";
import { fromBase64, type Int64, type Payload, toBase64 } from "./wire.ts";

/** A direct chat or a room. With both IDs, a private message to one member of a room. */
export type Conversation = { account: string; room?: string } | { room: string; account?: undefined };

export interface Content {
  text?: string;
  data?: Uint8Array;
  /** An application-defined content type, from -32768 to 32767. */
  udtype?: number;
  extend?: Record<string, string>;
}

export interface Message extends Content {
  conversation: Conversation;
  /** The sender's account ID. */
  from: string;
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
  extend?: Record<string, string>;
  /** Unix nanoseconds. */
  readonly createtime?: Int64;
}

export interface Room {
  founder?: string;
  managers?: string[];
  topic?: string;
  label?: string;
  cover?: string;
  /** 1 for a private room, 2 for an open one. */
  gtype?: number;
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
  notice: Notice;
  presence: Presence & { account: string; offline: boolean };
  /** All offline messages have been delivered. Follows every login. */
  synced: undefined;
  /** `error` is the cause of `reconnecting`, and of a `closed` that the application did not request. */
  state: { state: "connecting" | "online" | "reconnecting" | "closed"; error?: TimError };
  /** A failure that belongs to no pending call. */
  error: TimError;
}

export type Event = { [Name in keyof Events]: [Name, Events[Name]] }[keyof Events];

export const MsType = { System: 1, Direct: 2, Room: 3 } as const;
export const OdType = { Message: 1, Revoke: 2, Burn: 3, Notice: 4, Transient: 5 } as const;

export function toWire({ account, room }: Conversation, odType: number, content: Content = {}): Payload {
  return {
    msType: account === undefined ? MsType.Room : MsType.Direct,
    odType,
    toTid: account === undefined ? undefined : { node: account },
    roomTid: room === undefined ? undefined : { node: room },
    dataString: content.text,
    dataBinary: content.data && toBase64(content.data),
    udtype: content.udtype,
    extend: content.extend,
  };
}

export function toMessage(wire: Payload, me: string): Message {
  const [from, room, timestamp] = [wire.fromTid?.node ?? "", wire.roomTid?.node, BigInt(wire.timestamp ?? 0)];
  const account = from === me ? (wire.toTid?.node ?? "") : from;
  return {
    conversation: room === undefined ? { account } : wire.msType === MsType.Room ? { room } : { account, room },
    from,
    id: String(wire.id ?? 0),
    mid: wire.mid ?? 0,
    timestamp: Number(timestamp / 1_000_000n),
    timestampNs: String(timestamp),
    odType: wire.odType ?? 0,
    text: wire.dataString,
    data: wire.dataBinary === undefined ? undefined : fromBase64(wire.dataBinary),
    udtype: wire.udtype,
    extend: wire.extend,
  };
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
    case OdType.Notice: {
      const type = NOTICES[wire.bnType as keyof typeof NOTICES] ?? "other";
      const account = (from === me ? wire.toTid?.node : from) || undefined;
      return ["notice", { type, account, room: conversation.room, text: message.text }];
    }
    default:
      return [wire.odType === OdType.Transient ? "transient" : "message", message];
  }
}

export function toPresence({ fromTid, offline = false, status, show, subStatus, extend }: Payload): Event {
  return ["presence", { account: fromTid?.node ?? "", offline, status, show, subStatus, extend }];
}
