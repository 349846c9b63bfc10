export { displayAddress, isMeantAsAddress, parseAddress, readAddress } from "./address.ts";
export type { DownloadOptions, UploadOptions } from "./attachments.ts";
export { type CallRecord, callRecord, formatDuration } from "./call_signals.ts";
export { Client } from "./client.ts";
export type { Credentials, DeviceCredentials, Socket, State } from "./connection.ts";
export type { SavedList } from "./conversation_list.ts";
export { type BrowserDeviceStore, type DeviceStore, indexedDbStore } from "./device_store.ts";
export type { Encryption, EncryptionStatus, Identity, KeyDevice } from "./encryption.ts";
export { Code, type ErrorKind, isDeviceRemoved, TimError } from "./errors.ts";
export type {
  AttendedRoom,
  Author,
  Contact,
  ConversationPage,
  ConversationSummary,
  Device,
  DirectoryOptions,
  DirectorySettings,
  HistoryMessage,
  HistoryPage,
  IceServers,
  Limits,
  MentionOptions,
  MentionPage,
  OpenRoom,
  OpenRoomPage,
  PeoplePage,
  Person,
  Preferences,
  PushInfo,
  ReactionCount,
  ReactionPage,
  RoomInvitation,
  UnseenMention,
} from "./extension.ts";
export { findRoom } from "./find_room.ts";
export type { ForwardOptions } from "./forward.ts";
export { type Account, type HttpOptions, register, requestToken } from "./http.ts";
export type { Report, ReportReason } from "./management.ts";
export type { MessageWriter, StreamOptions } from "./message_writer.ts";
export type { ClientOptions } from "./messaging.ts";
export {
  type Attachment,
  BACKEND,
  type Content,
  type Conversation,
  conversationId,
  type Edit,
  type EditedContent,
  type Events,
  type GrowingMessage,
  isOwnMessage,
  type Member,
  type Message,
  mentionsAccount,
  type Notice,
  newMessageId,
  type Presence,
  type Profile,
  type Protection,
  type Reaction,
  type ReactionChange,
  type Room,
} from "./model.ts";
export { nameMatcher } from "./names.ts";
export {
  type HostChoice,
  isNetworkId,
  type JoinMode,
  type Network,
  type NetworkCluster,
  type NetworkStatus,
  type WaitingWrites,
} from "./network.ts";
export type { Fetch, HttpResponse } from "./platform.ts";
export type { PrivateContacts } from "./private_contacts.ts";
export type { PrivateContact, PrivateInvitation, PrivateInviter, PrivateMessage } from "./private_model.ts";
export { hostsOfKey, type KeyLogin, type KeyLoginOptions, keyWithHosts, logInWithKey } from "./recovery.ts";
export type { SearchCursor, SearchOptions, SearchPage } from "./search.ts";
export {
  beginSignOn,
  endSignOn,
  finishSignOn,
  type SignedOn,
  SignOnError,
  type SignOnLogout,
  type SignOnProvider,
  type SignOnRequest,
  signOnProviders,
} from "./sign_on.ts";
