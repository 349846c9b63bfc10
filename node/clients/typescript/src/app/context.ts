// What all parts of a `Messenger` share.

import type { AppClient } from "./app_client.ts";
import type { LogLevel, Settings } from "./options.ts";
import type { Store } from "./store.ts";

export interface Context {
  readonly store: Store;
  readonly client: AppClient;
  readonly settings: Settings;
  /** The number of logins so far, or 0 while offline. */
  login(): number;
  /** Reports a failure of background work. */
  failed(error: Error): void;
  log(level: LogLevel, text: string): void;
}
