export type { Change } from "./app_client.ts";
export { SYSTEM } from "./chat.ts";
export type { UnsentMessage } from "./chats.ts";
export type { Stored, StoredValue } from "./directory.ts";
export type { Draft, DraftTargets } from "./drafts.ts";
export { encryptedStorage } from "./encrypted_storage.ts";
export type { AppEvent } from "./events.ts";
export type { TimelineItem } from "./items.ts";
export type { ConversationEntry } from "./list.ts";
export type { LocalSearchOptions } from "./local_search.ts";
export { type Media, THUMBNAIL_BYTES_MAX } from "./media.ts";
export { type Logout, type LogoutOptions, Messenger, type Status } from "./messenger.ts";
export type { Observable } from "./observable.ts";
export type { LogLevel, MessengerOptions } from "./options.ts";
export type { OutgoingContent, SendOptions } from "./outbox.ts";
export { type PeekOptions, peek } from "./peek.ts";
export { readPosition, type Seen } from "./read_position.ts";
export { type SqliteDatabase, sqliteStorage } from "./sqlite_storage.ts";
export {
  type AppStorage,
  indexedDbStorage,
  memoryStorage,
  type StorageChange,
  StorageError,
  type StorageFailure,
  webStorage,
} from "./storage.ts";
export { tabTurn } from "./tabs.ts";
export type { AttendedSnapshot, AttendedTimeline, Timeline, TimelineSnapshot } from "./timeline.ts";
