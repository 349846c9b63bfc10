// Exchanges presence with friends. The server relays it and stores none, so each client answers requests itself.
// Any account can send a request. Non-friends get a response only where the directory shows presence, and the
// server then drops the responses of an unlisted person.

import type { Client } from "../client.ts";
import { Computed } from "./observable.ts";

const SubStatus = { Request: 1, Response: 2 } as const;
/** The server's limit for the recipients of one presence. */
const REQUESTERS_MAX = 1000;

export class Presences {
  #client: Client;
  #isVisible: () => boolean;
  #status = "";
  #isAnnounced = false;
  #online = new Map<string, string>();
  /** The friends in the list, which omits hidden conversations. */
  #friends = new Set<string>();
  /** Loaded on demand, and kept until the list changes. */
  #allFriends?: Promise<string[]>;
  /** The directory's setting. Loaded on demand, once per connection. */
  #isShownToColleagues?: boolean;
  /** The accounts outside `#friends` whose requests await a decision. */
  #requesters = new Set<string>();
  readonly online = new Computed<Readonly<Record<string, string>>>(() => Object.fromEntries(this.#online));

  constructor(client: Client, isVisible: () => boolean) {
    this.#client = client;
    this.#isVisible = isVisible;
    client.on("state", () => {
      this.#isAnnounced = false;
      this.#allFriends = undefined;
      this.#isShownToColleagues = undefined;
      this.#online.clear();
      this.online.changed();
      this.announce();
    });
    client.on("presence", ({ account, offline, status = "", subStatus }) => {
      if (account === client.account) return;
      if (offline) this.#online.delete(account);
      else this.#online.set(account, status);
      if (subStatus === SubStatus.Request && !offline) this.#respond(account);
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

  /** Call it when the list has changed. The login's announcement covers the friends of the first one. */
  followFriends(isFirstList: boolean): void {
    const friends = new Set<string>();
    for (const { contact, conversation } of this.#client.conversations) {
      if (contact === "friend") friends.add(conversation.account ?? "");
    }
    const added = [...friends].filter((account) => !this.#friends.has(account));
    for (const account of this.#friends)
      if (!friends.has(account) && this.#online.delete(account)) this.online.changed();
    this.#friends = friends;
    this.#allFriends = undefined;
    if (!isFirstList && added.length > 0) this.#send(SubStatus.Request, added);
  }

  #respond(account: string): void {
    if (this.#friends.has(account)) {
      this.#send(SubStatus.Response, [account]);
    } else if (this.#isVisible() && this.#requesters.size < REQUESTERS_MAX) {
      const isDeciding = this.#requesters.size > 0;
      this.#requesters.add(account);
      if (!isDeciding) void this.#respondToRequesters();
    }
  }

  async #respondToRequesters(): Promise<void> {
    const isShown = await this.#loadIsShownToColleagues();
    const friends = new Set(isShown ? [] : await this.#loadAllFriends());
    const permitted = [...this.#requesters].filter((account) => isShown || friends.has(account));
    this.#requesters.clear();
    if (permitted.length > 0) this.#send(SubStatus.Response, permitted);
  }

  async #loadIsShownToColleagues(): Promise<boolean> {
    try {
      this.#isShownToColleagues ??= Boolean((await this.#client.directory()).presence);
      return this.#isShownToColleagues;
    } catch {
      // An older server has no directory.
      return false;
    }
  }

  async #loadAllFriends(): Promise<string[]> {
    try {
      this.#allFriends ??= this.#client.friends();
      return await this.#allFriends;
    } catch {
      this.#allFriends = undefined;
      return [];
    }
  }

  #send(subStatus?: number, to?: string[]): boolean {
    return this.#isVisible() && this.#client.sendPresence({ subStatus, show: 0, status: this.#status }, to);
  }
}
