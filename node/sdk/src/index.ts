export type { DownloadOptions, UploadOptions } from "./attachments.ts";
export { Client } from "./client.ts";
export type { Credentials, Socket, State } from "./connection.ts";
export type { SavedList } from "./conversation_list.ts";
export { Code, type ErrorKind, TimError } from "./errors.ts";
export type {
  Contact,
  ConversationPage,
  ConversationSummary,
  Device,
  HistoryMessage,
  HistoryPage,
  Limits,
} from "./extension.ts";
export { type Account, register, requestToken } from "./http.ts";
export type { ClientOptions } from "./messenger.ts";
export {
  type Attachment,
  type Content,
  type Conversation,
  conversationId,
  type Edit,
  type Events,
  type Message,
  type Notice,
  type Presence,
  type Profile,
  type Reaction,
  type ReactionChange,
  type Room,
} from "./model.ts";
