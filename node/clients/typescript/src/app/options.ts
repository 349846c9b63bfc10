// The options of a `Messenger`, and their defaults.

import type { ClientOptions } from "../messaging.ts";
import { checkOptions } from "./option_rules.ts";
import type { AppStorage } from "./storage.ts";

export type LogLevel = "error" | "warn" | "info" | "debug";

export interface MessengerOptions extends Omit<ClientOptions, "sync" | "extensions" | "localStore"> {
  storage: AppStorage;
  /** With `drafts`, the storage gets only drafts and unsent text. Queued files then have no size limit. Default: `all`. */
  keep?: "all" | "drafts";
  /** With `keep: "drafts"`, a second storage for the list, messages and profiles, which can be emptied on its own. */
  history?: AppStorage;
  /** The number of messages that each conversation keeps in the storage. Default: 1,000. */
  messagesMax?: number;
  /** The number of messages by which a timeline grows, at most 100. Default: 50. */
  pageMessages?: number;
  /** The total size of the downloaded files that are kept. Default: 64 MiB, and none with `keep: "drafts"`. */
  mediaCacheBytes?: number;
  /** An unsent message of this age at `open` fails as `interrupted` instead of being sent. Default: no limit. */
  resendWithinMs?: number;
  /** In rooms of over 100 members, a timeline fetches receipts only on `refresh`. Default: also when it opens. */
  receiptsOnDemand?: boolean;
  /** Stores events for `nextEvent`. */
  durableEvents?: boolean;
  /** Includes the conversation `SYSTEM` in the list. */
  listSystem?: boolean;
  /** Shows this account as online to its friends, and requests their presence. */
  presence?: boolean;
  /** Tabs with the same name hand the storage and the connection over. Default: the name of an `indexedDbStorage`. */
  tabs?: string | false;
  /** Receives state changes, retries and errors, without content or credentials. */
  log?: (level: LogLevel, text: string) => void;
}

export type Settings = ReturnType<typeof toSettings>;

export function toSettings(options: MessengerOptions) {
  checkOptions(options);
  const { storage, keep = "all", messagesMax = 1000, pageMessages = 50, resendWithinMs = Infinity } = options;
  const { mediaCacheBytes = keep === "all" ? 64 << 20 : 0 } = options;
  const { tabs = storage.sharedAs } = options;
  return { ...options, keep, messagesMax, pageMessages, mediaCacheBytes, resendWithinMs, tabs };
}

export function checkTimeout(timeoutMs: number): void {
  if (!(timeoutMs > 0 && timeoutMs < 2 ** 31)) throw new RangeError("timeoutMs must be positive and below 2^31");
}
