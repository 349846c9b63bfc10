// The entries of the conversation list: the server's, with this device's unsent messages and changes. No I/O.

import { type ConversationSummary, toSummary, toTarget } from "../extension.ts";
import { type Conversation, conversationId, type Message, OdType } from "../model.ts";
import type { TimelineItem } from "./items.ts";
import { isShallowEqual } from "./observable.ts";
import { isQueuedChange, withQueuedChanges } from "./queued_changes.ts";

export interface ConversationEntry extends ConversationSummary {
  /** The newest queued or failed message. It is also the `preview`, with `mid` 0, unless it has failed before that. */
  unsent?: TimelineItem;
  /** Set if only its unsent messages keep it in the list, for example after this account was removed from the room. */
  unlisted?: boolean;
}

export const blankSummary = (conversation: Conversation, topic?: string): ConversationSummary =>
  toSummary({ ...toTarget(conversation), key: conversationId(conversation), timestamp: 0, topic }, "");

function toPreview(conversation: Conversation, item: TimelineItem): Message {
  const { id, mid, from, timestamp, text, udtype, extend, replyTo, mentions, upload, backend } = item;
  const attachment = upload ? { id: "", name: upload.name, mediaType: "", size: upload.size ?? 0 } : item.attachment;
  const stamp = { id, mid, timestamp, timestampNs: `${timestamp}000000`, odType: OdType.Message };
  return {
    ...stamp,
    conversation,
    from,
    text,
    udtype,
    extend,
    replyTo,
    mentions,
    attachment,
    ...(backend && { backend }),
  };
}

/** By the server's entry, so that the result stays the same object. */
const changed = new WeakMap<ConversationSummary, { sources: unknown[]; entry: ConversationSummary }>();

/** Applies the queued changes to the preview. After a revocation, it is the newest of the `loaded` messages that is left. */
export function withChangedPreview(
  listed: ConversationSummary,
  unsent: TimelineItem[],
  loaded: () => TimelineItem[],
): ConversationSummary {
  const { conversation, preview } = listed;
  const changes = unsent.filter((item) => isQueuedChange(item) && item.change !== "reaction");
  if (!preview || !changes.some(({ replyTo }) => replyTo === preview.mid)) return listed;
  const older = loaded().filter(({ mid }) => mid < preview.mid);
  const [known, sources] = [changed.get(listed), [...older, ...changes]];
  if (known && isShallowEqual(known.sources, sources)) return known.entry;
  const newest: TimelineItem = { ...preview, key: "", state: "sent", reactions: [] };
  const left = withQueuedChanges([...older, newest, ...changes]).filter(({ state }) => state === "sent");
  const shown = left.at(-1);
  const entry = { ...listed, preview: shown && { ...toPreview(conversation, shown), encrypted: shown.encrypted } };
  changed.set(listed, { sources, entry });
  return entry;
}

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
  const { timestamp, state } = unsent;
  if (state === "sending" || timestamp >= (entry.preview?.timestamp ?? 0)) {
    entry.preview = toPreview(conversation, unsent);
    entry.timestamp = Math.max(entry.timestamp, timestamp);
  }
  entries.set(unsent, { listed, entry });
  return entry;
}
