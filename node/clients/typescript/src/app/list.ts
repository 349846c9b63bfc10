// The entries of the conversation list: the server's, with this device's unsent messages. No I/O.

import { type ConversationSummary, toSummary, toTarget } from "../extension.ts";
import { type Conversation, conversationId, OdType } from "../model.ts";
import type { TimelineItem } from "./items.ts";

export interface ConversationEntry extends ConversationSummary {
  /** The newest queued or failed message. It is also the `preview`, with `mid` 0, unless it has failed before that. */
  unsent?: TimelineItem;
  /** Set if only its unsent messages keep it in the list, for example after this account was removed from the room. */
  unlisted?: boolean;
}

export const blankSummary = (conversation: Conversation, topic?: string): ConversationSummary =>
  toSummary({ ...toTarget(conversation), key: conversationId(conversation), timestamp: 0, topic }, "");

/** By the unsent item, so that an entry stays the same object. */
const entries = new WeakMap<TimelineItem, { listed?: ConversationSummary; entry: ConversationEntry }>();

export function withUnsent(
  listed: ConversationSummary | undefined,
  unsent: TimelineItem,
  { conversation, topic }: { conversation: Conversation; topic?: string },
): ConversationEntry {
  const known = entries.get(unsent);
  if (known && known.listed === listed) return known.entry;
  const entry: ConversationEntry = { ...(listed ?? { ...blankSummary(conversation, topic), unlisted: true }), unsent };
  const { id, from, timestamp, text, udtype, extend, replyTo, mentions, upload, state } = unsent;
  if (state === "sending" || timestamp >= (entry.preview?.timestamp ?? 0)) {
    const attachment = upload
      ? { id: "", name: upload.name, mediaType: "", size: upload.size ?? 0 }
      : unsent.attachment;
    const stamp = { id, mid: 0, timestamp, timestampNs: `${timestamp}000000`, odType: OdType.Message };
    entry.preview = { ...stamp, conversation, from, text, udtype, extend, replyTo, mentions, attachment };
    entry.timestamp = Math.max(entry.timestamp, timestamp);
  }
  entries.set(unsent, { listed, entry });
  return entry;
}
