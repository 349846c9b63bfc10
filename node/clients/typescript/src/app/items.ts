// Converts the state machine's items to what an application sees and what the storage keeps. No I/O.

import type { HistoryMessage } from "../extension.ts";
import type { Conversation } from "../model.ts";
import type { Failure, Item, StoredMessage } from "../timeline_state.ts";
import type { Change } from "./app_client.ts";
import { type Media, mediaOf } from "./media.ts";

export interface TimelineItem extends Partial<Omit<HistoryMessage, "conversation">>, Media, Partial<Failure> {
  /** For React. It stays the same when an unsent message is stored. */
  key: string;
  /** `growing` is a streamed message that is not stored yet. */
  state: "sending" | "failed" | "sent" | "erased" | "growing";
  id: string;
  /** 0 until it is stored. */
  mid: number;
  from: string;
  timestamp: number;
  reactions: HistoryMessage["reactions"];
  /** Why it has failed, in English. */
  error?: string;
  /** The file of an unsent message. */
  upload?: { name: string; percent: number; size?: number };
  /** Set if this is no message, but an unsent change of the message `replyTo`. A timeline lists it once it has failed. */
  change?: Change;
  /** In the system conversation: the room that `from` wants to join. */
  joinRequest?: string;
}

export function toStoredMessage(item: Item): StoredMessage {
  const { key, state, position, version, note, failure, upload, reactions, ...fields } = item;
  const { conversation, excluded, ...message } = fields as StoredMessage & { conversation?: Conversation };
  const shown = [...reactions].filter(([, { text }]) => text !== "");
  return { ...message, reactions: shown.map(([account, reaction]) => ({ account, timestampNs: "", ...reaction })) };
}

const converted = new WeakMap<Item, { version: number; item: TimelineItem }>();

/** Returns the same object until the item changes. */
export function toTimelineItem(source: Item): TimelineItem {
  const { key, state, version, note: error, failure, upload: file, excluded } = source;
  const known = converted.get(source);
  if (known?.version === version) return known.item;
  const upload = file && { name: file.name, percent: file.percent, size: file.size };
  const fields = { key, state, error, upload, ...(state === "failed" && failure), ...(excluded && { excluded }) };
  const item = { ...toStoredMessage(source), ...mediaOf(source), ...fields } as TimelineItem;
  converted.set(source, { version, item });
  return item;
}
