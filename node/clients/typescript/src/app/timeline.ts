// What an application sees of one conversation.

import type { DownloadOptions } from "../attachments.ts";
import type { AttendedRoom, Author, Preferences, ReactionPage } from "../extension.ts";
import type { ForwardOptions } from "../forward.ts";
import type { StreamOptions } from "../message_writer.ts";
import type { Conversation, EditedContent, Message } from "../model.ts";
import type { DraftTargets } from "./drafts.ts";
import type { TimelineItem } from "./items.ts";
import type { Observable } from "./observable.ts";
import type { OutgoingContent, SendOptions } from "./outbox.ts";

export interface TimelineSnapshot {
  /** Oldest first. */
  items: readonly TimelineItem[];
  /** Whether `loadOlder` may find more. */
  hasOlder: boolean;
  /** Whether the items end before the newest message. New and unsent messages are then left out. */
  hasNewer: boolean;
  /** Whether the items are being read or fetched. */
  isLoading: boolean;
  /** Whether the server has confirmed the items since the latest login. Until then, they are from the storage. */
  isCurrent: boolean;
  /** Why the items could not be loaded. */
  error?: Error;
  draft: string;
  draftReplyTo?: number;
  draftEdit?: DraftTargets["edit"];
  /** Newest first. Empty until `loadPins`. */
  pins: readonly TimelineItem[];
  /** The results of `lookUp` so far, by `mid`. */
  quotes: Readonly<Record<number, TimelineItem | null | undefined>>;
  /** When it changes, discard every `mid` of this conversation. */
  rewinds: number;
  /** The accounts that are typing. */
  typing: readonly string[];
  /** The newest `mid` that each member has read. Above 100 members, it is as of the first subscription or `refresh`. */
  receipts: Readonly<Record<string, number>>;
}

export interface Timeline extends Observable<TimelineSnapshot> {
  readonly conversation: Conversation;
  /** Resolves to the message's ID once it is in the storage. From then on, its item shows the progress. */
  send(content: string | OutgoingContent, options?: SendOptions): Promise<string>;
  /** Like the next two, it is queued as a message is, and shows at once. A string replaces only the text. */
  edit(mid: number, content: string | EditedContent): Promise<string>;
  /** An empty text removes this account's reaction. */
  react(mid: number, text: string): Promise<string>;
  revoke(mid: number): Promise<string>;
  /** Queues a failed item again. */
  retry(id: string): Promise<void>;
  /** Deletes an unsent item. One that has reached the server still appears. */
  cancel(id: string): Promise<void>;
  /** Shows another page of messages: those in the storage at once, and the others when online. */
  loadOlder(): void;
  /** Shows the messages around a quoted or found one. Offline, it shows the nearest stored ones. */
  showAround(mid: number): Promise<void>;
  /** Shows the next page while `hasNewer`. */
  loadNewer(): Promise<void>;
  /** Shows only the newest messages, by default one page. So does the end of the last subscription. */
  showNewest(count?: number): void;
  /** Returns a message that `items` may lack: null until it is fetched, and undefined if it is gone. */
  lookUp(mid: number): TimelineItem | null | undefined;
  /** Fills `pins` once there is a connection, and keeps it current from then on. */
  loadPins(): Promise<void>;
  /** Fetches the items and receipts again, for example after this device has received its encryption keys. */
  refresh(): void;
  /**
   * Marks the messages up to `mid` as read, and clears `markedUnread`. Offline, both are stored and sent later.
   * The default covers the last item, and the mentions that edits have added to the items.
   */
  markRead(mid?: number): Promise<void>;
  /** Notifies the subscribers before it returns, so that a text field can be bound to `draft`. */
  setDraft(text: string, targets?: DraftTargets): void;
  /** Call it on each keystroke: it sends at most every 3 s. */
  sendTyping(): void;
  /** Returns a message's file, from the media cache if that has it. */
  download(mid: number, options?: DownloadOptions): Promise<Uint8Array<ArrayBuffer>>;
  /** This and the following are the client's calls for this conversation. Offline, they fail at once. */
  pin(mid: number, pinned?: boolean): Promise<void>;
  forward(mid: number, to: Conversation, options?: ForwardOptions): Promise<Message>;
  /** Returns who has reacted to an item that has `moreReactions`. */
  reactionPage(mid: number, token?: string): Promise<ReactionPage>;
  burn(mid: number): Promise<void>;
  hide(): Promise<void>;
  clearHistory(): Promise<void>;
  setPreferences(preferences: Preferences): Promise<void>;
  /** Sets the list's `markedUnread` on all devices, until the next `markRead`. */
  markUnread(): Promise<void>;
  streamMessage(
    pieces: AsyncIterable<string> | Iterable<string>,
    options?: StreamOptions,
  ): Promise<{ id: string; mid: number }>;
  stopStream(item: Pick<TimelineItem, "from" | "id">): Promise<void>;
}

export interface AttendedSnapshot extends TimelineSnapshot {
  /** Undefined until the server has admitted this session for the first time. */
  room?: AttendedRoom;
  /** The number of sessions that attend the room, a few seconds ago. */
  viewers: number;
  /** Why the attendance has ended: `withdrawn`, `banned`, or the `TIM-P` code of another refusal. `refresh` tries again. */
  ended?: string;
  /** Whether the room is watched by a guest, by an audience of `readers`, not yet or no longer. */
  isReadOnly: boolean;
  /** The senders of the items, by account. They follow their messages within about a second. */
  authors: Readonly<Record<string, Author>>;
}

/**
 * It has no receipts or typing indicators, and its unsent messages and draft stay in memory. A watcher can only read, send,
 * react and revoke. Its `moreReactions` may include its own, and are kept current only for the newest 100 messages.
 * `conversation.room` is empty until the snapshot has `room`.
 */
export interface AttendedTimeline extends Timeline {
  readonly getSnapshot: () => AttendedSnapshot;
}
