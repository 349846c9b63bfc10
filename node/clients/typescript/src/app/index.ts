export type { Change } from "./app_client.ts";
export { encryptedStorage } from "./encrypted_storage.ts";
export { Messenger, type MessengerOptions, type Status, type UnsentMessage } from "./messenger.ts";
export type { Observable } from "./observable.ts";
export type { OutgoingContent } from "./outbox.ts";
export { type PeekOptions, peek } from "./peek.ts";
export {
  type AppStorage,
  indexedDbStorage,
  memoryStorage,
  type StorageChange,
  StorageError,
  type StorageFailure,
} from "./storage.ts";
export type { Timeline, TimelineItem, TimelineSnapshot } from "./timeline.ts";
