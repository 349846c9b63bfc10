// Exchanges presence with friends. The server relays it and stores none, so each client answers requests itself.

import type { Conversation } from "../model.ts";
import type { AppClient } from "./app_client.ts";
import { Computed } from "./observable.ts";

const SubStatus = { Request: 1, Response: 2 } as const;

export class Presences {
  #client: AppClient;
  #isVisible: () => boolean;
  #status = "";
  #isAnnounced = false;
  #online = new Map<string, string>();
  #friends = new Set<string>();
  readonly online = new Computed<Readonly<Record<string, string>>>(() => Object.fromEntries(this.#online));

  constructor(client: AppClient, isVisible: () => boolean) {
    this.#client = client;
    this.#isVisible = isVisible;
    client.on("state", () => {
      this.#isAnnounced = false;
      this.#online.clear();
      this.online.changed();
      this.announce();
    });
    client.on("presence", ({ account, offline, status = "", subStatus }) => {
      if (account === client.account) return;
      if (offline) this.#online.delete(account);
      else this.#online.set(account, status);
      if (subStatus === SubStatus.Request && !offline) this.#send(SubStatus.Response, [account]);
      this.online.changed();
    });
  }

  /** Does so once per connection. */
  announce(): void {
    this.#isAnnounced ||= this.#send(SubStatus.Request);
  }

  setStatus(status: string): void {
    this.#status = status;
    this.#send();
  }

  /** Call it with the changed entries of the list. The login's announcement covers the friends of the first list. */
  followFriends(changed: Conversation[], isFirstList: boolean): void {
    const added: string[] = [];
    for (const { account } of changed) {
      if (account === undefined) continue;
      if (this.#client.syncedList().get({ account })?.contact === "friend") {
        if (!this.#friends.has(account)) added.push(account);
        this.#friends.add(account);
      } else if (this.#friends.delete(account) && this.#online.delete(account)) this.online.changed();
    }
    if (!isFirstList && added.length > 0) this.#send(SubStatus.Request, added);
  }

  #send(subStatus?: number, to?: string[]): boolean {
    return this.#isVisible() && this.#client.sendPresence({ subStatus, show: 0, status: this.#status }, to);
  }
}
