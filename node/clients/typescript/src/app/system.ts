// The conversation of administrators' messages and requests to join. They have no history, so this device numbers them.

import { type Notice, newMessageId, OdType } from "../model.ts";
import type { Item, StoredMessage } from "../timeline_state.ts";
import type { Chat } from "./chat.ts";
import { blankSummary } from "./list.ts";

export type SystemMessage = StoredMessage & { joinRequest?: string };

const UNREAD_MAX = 100;

export function toJoinRequest({ account: from = "", room: joinRequest, text }: Notice): SystemMessage {
  const timestamp = Date.now();
  const stamp = { id: newMessageId(), mid: 0, timestamp, timestampNs: `${timestamp}000000` };
  return { ...stamp, odType: OdType.Message, from, text, joinRequest };
}

/** Call both within `chat.update`. This returns the message's number, unless it is a redelivery. */
export function addSystemMessage(chat: Chat, message: SystemMessage): number | undefined {
  const { conversation, summary = blankSummary(conversation), state } = chat;
  const { id, from, text, timestamp, joinRequest } = message;
  // A notice has no ID.
  const isSame = (known: Item & { joinRequest?: string }) =>
    joinRequest
      ? known.mid > summary.readMid && known.joinRequest === joinRequest && known.from === from && known.text === text
      : known.id === id && known.timestamp === timestamp;
  if (state.items.some(isSame)) return undefined;
  const mid = Math.max(state.newest, summary.preview?.mid ?? 0) + 1;
  state.add({ ...message, mid });
  const preview = { ...message, mid, conversation, data: undefined };
  chat.setSummary({ ...summary, preview, timestamp, unread: Math.min(mid - summary.readMid, UNREAD_MAX) });
  return mid;
}

export function readSystemMessages(chat: Chat, mid: number): void {
  const { summary, state } = chat;
  const readMid = Math.min(mid, state.newest);
  if (!summary || readMid <= summary.readMid) return;
  chat.setSummary({ ...summary, readMid, unread: Math.min(state.newest - readMid, UNREAD_MAX) });
}
