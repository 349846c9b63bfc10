// The app layer's entry point: one account on one device, from `open` to `close` or `logout`.

import { toAccount } from "../address.ts";
import type { Client } from "../client.ts";
import type { State } from "../connection.ts";
import { Code, isDeviceRemoved, isOutage, TimError } from "../errors.ts";
import type { HistoryMessage, MentionOptions, MentionPage } from "../extension.ts";
import type { Conversation, Profile, Room } from "../model.ts";
import { cancellable } from "../platform.ts";
import { endSignOn, type SignOnLogout } from "../sign_on.ts";
import { AppClient } from "./app_client.ts";
import { AttendedRooms } from "./attended_rooms.ts";
import { Chats, type UnsentMessage } from "./chats.ts";
import type { Context } from "./context.ts";
import type { PushRecord } from "./deferred.ts";
import { Directory, type StoredValue } from "./directory.ts";
import type { Draft } from "./drafts.ts";
import type { AppEvent } from "./events.ts";
import type { ConversationEntry } from "./list.ts";
import { LocalSearch, type LocalSearchOptions } from "./local_search.ts";
import { Computed, type Observable, until } from "./observable.ts";
import { accountCalls, contactCalls, roomCalls } from "./operations.ts";
import { checkTimeout, type MessengerOptions, type Settings, toSettings } from "./options.ts";
import { Presences } from "./presence.ts";
import { closed } from "./retry.ts";
import { readSaved, type Saved } from "./saved.ts";
import { StorageError } from "./storage.ts";
import { draftsOnly, Key, Store } from "./store.ts";
import { Tab } from "./tabs.ts";
import type { AttendedTimeline, Timeline } from "./timeline.ts";

/** How long an open socket may take to show that it still works. */
const PROBE_MS = 3000;
const UNREGISTER_MS = 2000;

export interface Status {
  state: State | "suspended";
  /** Empty until the device's first login, and for a guest. */
  account: string;
  /**
   * Why it is closed. `loginRequired`: the server has refused or ended the login. `loggedOut`: the application has.
   * If `isDeviceRemoved(cause)`, the storage and the keys are being erased. Await `close` before the next `open`.
   */
  ended?: "otherTab" | "loginRequired" | "loggedOut" | "otherAccount" | "closed";
  /** Whether the list has been synced since `open`. */
  isSynced?: boolean;
  /** The cause of `reconnecting` or `closed`. */
  cause?: Error;
  /** A failure of the storage or of background work. It stays until `dismissError`. */
  error?: Error;
}

export interface LogoutOptions {
  /** Without it, the logout fails while messages are unsent. */
  discardUnsent?: boolean;
  /** Leaves this device's encryption keys in their store. */
  keepKeys?: boolean;
  /** How long it waits for the server. Default: 5,000. */
  timeoutMs?: number;
  /** The result of `finishSignOn`, to end the provider's session too. */
  signOn?: SignOnLogout;
}

export interface Logout {
  deviceRemoved: boolean;
  /** With the option `signOn`, the provider's logout page. Open it in the browser. */
  providerUrl?: string;
}

export class Messenger {
  #client: AppClient;
  #context: Context;
  #chats: Chats;
  #attended?: AttendedRooms;
  #saved: Pick<Saved, "device" | "lostKeys">;
  #profiles: Directory<Profile>;
  #rooms: Directory<Room>;
  #members: Directory<readonly string[]>;
  #presences: Presences;
  #search: LocalSearch;
  #tab?: Tab;
  #logins = 0;
  /** The latest login whose offline messages are stored. */
  #syncedLogin = 0;
  #isSynced = false;
  #isBusy = false;
  #wantsSuspension = false;
  /** The calls in progress that keep the connection of a suspended messenger. */
  #holds = 0;
  #ended?: Status["ended"];
  #cause?: Error;
  #error?: Error;
  #erasure?: Promise<void>;

  #status = new Computed<Status>(() => {
    const { state: current = "connecting", isSuspended } = this.#client;
    const [state, ended] =
      current === "closed" ? [current, this.#ended] : [isSuspended ? ("suspended" as const) : current];
    const { account } = this.#saved.device;
    return { state, ended, account, isSynced: this.#isSynced, cause: this.#cause, error: this.#error };
  });

  readonly status: Observable<Status> = this.#status;
  /** Pinned first, then by latest activity. */
  readonly conversations: Observable<readonly ConversationEntry[]>;
  /** The messages and changes of all conversations that are queued or have failed. */
  readonly unsent: Observable<readonly UnsentMessage[]>;
  readonly drafts: Observable<readonly Draft[]>;
  /** The accounts that are typing, by `conversationId`. */
  readonly typing: Observable<Readonly<Record<string, readonly string[]>>>;
  /** The status texts of the friends that are online, by account. It needs the option `presence`. */
  readonly presence: Observable<Readonly<Record<string, string>>>;
  /** Like `rooms` and `account`, it has calls of the client. Offline, they fail at once. */
  readonly contacts: ReturnType<typeof contactCalls>;
  readonly rooms: ReturnType<typeof roomCalls>;
  readonly account: ReturnType<typeof accountCalls>;

  /** Resolves once it has read the storage, without waiting for the network. It then connects until it is closed. */
  static async open(options: MessengerOptions): Promise<Messenger> {
    const settings = toSettings(options);
    const { storage, keep, history, tabs, durableEvents } = settings;
    const tab = tabs ? await Tab.claim(tabs) : undefined;
    try {
      let report = (_: StorageError) => {};
      const store = new Store(keep === "all" ? storage : draftsOnly(storage, history), (error) => report(error));
      if (tab?.isLost) await store.close();
      const saved = await readSaved(store, options.device?.id, durableEvents);
      const device = { ...options.device, id: saved.device.id };
      const client = new AppClient({ ...options, device, localStore: true, sync: saved.list ?? true });
      const messenger = new Messenger(client, store, settings, saved);
      report = (error) => messenger.#failed(error);
      if (tab) messenger.#hold(tab);
      return messenger;
    } catch (error) {
      tab?.release();
      throw error;
    }
  }

  private constructor(client: AppClient, store: Store, settings: Settings, saved: Saved) {
    const context: Context = {
      client,
      store,
      settings,
      login: () => (client.state === "online" ? this.#logins : 0),
      failed: (error) => this.#failed(error),
      log: (level, text) => void (async () => settings.log?.(level, text))().catch(console.error),
    };
    this.#client = client;
    this.#context = context;
    this.#saved = { device: saved.device, lostKeys: saved.lostKeys };
    this.#error = saved.error;
    // First, so that no part acts on another account's login.
    client.on("state", ({ state, error }) => this.#stateChanged(state, error));
    this.#chats = new Chats(context, saved);
    this.#search = new LocalSearch(store);
    this.#presences = new Presences(client, () => Boolean(settings.presence) && !this.#wantsSuspension);
    const members = async ([room = ""]: string[]) => new Map([[room, await client.members(room)]]);
    this.#profiles = new Directory(context, {
      key: Key.profile,
      fetch: (ids) => client.profiles(ids),
      idsPerRequest: 100,
    });
    this.#rooms = new Directory(context, {
      key: Key.room,
      fetch: (ids) => client.roomDetails(ids),
      idsPerRequest: 100,
    });
    this.#members = new Directory<readonly string[]>(context, { key: Key.members, fetch: members, idsPerRequest: 1 });
    this.conversations = this.#chats.list;
    this.unsent = this.#chats.unsent;
    this.drafts = this.#chats.parts.drafts.all;
    this.typing = this.#chats.typing;
    this.presence = this.#presences.online;
    this.contacts = contactCalls(client);
    this.rooms = roomCalls(client, (room) => this.#roomChanged(room));
    this.account = accountCalls(client, () => this.#profiles.refresh(client.account));
    this.#listen();
    client.start(saved.device.account);
  }

  /** For every other call and event. Its edits, reactions, erasures and messages also reach the timelines. */
  get client(): Client {
    return this.#client;
  }

  get encryption(): Client["encryption"] {
    return this.#client.encryption;
  }

  get network(): Client["network"] {
    return this.#client.network;
  }

  /** Returns the same object for the same conversation. It loads its messages while it has a subscriber. */
  timeline(conversation: Conversation): Timeline {
    return this.#chats.view(conversation);
  }

  /**
   * Returns the same timeline for the same name of a declared room that has an audience. It attends the room while it has
   * a subscriber or a message to send. Unless the account is a member, the room is not stored or listed.
   */
  attend(name: string): AttendedTimeline {
    this.#attended ??= new AttendedRooms(this.#context);
    return this.#attended.view(name);
  }

  /**
   * Names the conversation on the screen, if any, which saves traffic. From the first call on, the `typing` and
   * `receipts` of other rooms are not kept current. Direct conversations are unaffected.
   * A refusal, for example of an invalid room ID, is ignored.
   */
  watch(conversation?: Conversation): void {
    this.#chats.watch(conversation);
  }

  /** Like the next two, it is stored, and kept current while it has a subscriber. */
  profile(account: string): StoredValue<Profile> {
    return this.#profiles.get(toAccount(account));
  }

  room(room: string): StoredValue<Room> {
    return this.#rooms.get(room);
  }

  members(room: string): StoredValue<readonly string[]> {
    return this.#members.get(room);
  }

  /** Finds the stored messages, also encrypted ones, that have each word in their text or file name. Newest first. */
  search(text: string, options?: LocalSearchOptions): Promise<HistoryMessage[]> {
    return this.#search.find(text, options);
  }

  /** Returns a page of the messages that mention this account, from the server. It needs a connection. */
  mentions(options?: MentionOptions): Promise<MentionPage> {
    return this.#client.ifOnline(() => this.#client.mentions(options));
  }

  /** Reports a message, an account or a room to the administrators. It needs a connection. */
  report(...parameters: Parameters<Client["report"]>): Promise<void> {
    return this.#client.ifOnline(() => this.#client.report(...parameters));
  }

  /** Sets the status text that friends see, until the messenger closes. */
  setPresence(status: string): void {
    if (!this.#context.settings.presence) throw new TypeError("setPresence needs the option presence");
    this.#presences.setStatus(status);
  }

  /** Waits for the next stored event. After a restart, that is the one after the acknowledged position. */
  nextEvent(): Promise<AppEvent> {
    return this.#chats.events.next();
  }

  /** Stores that the application has handled the events up to this position. */
  acknowledge(position: number): Promise<void> {
    return this.#chats.events.acknowledge(position);
  }

  /** Resolves once it is logged in, and fails with `status.cause` if it closes first. */
  online(): Promise<void> {
    return this.#until(() => this.#client.state === "online");
  }

  /** While it is set, as during a call, `tabTurn` makes other tabs wait. So does an upload. */
  setBusy(isBusy: boolean): void {
    this.#isBusy = isBusy;
  }

  /** Disconnects until `resume`, so that the server sends push notifications. Call it when the app enters the background. */
  async suspend(): Promise<void> {
    this.#wantsSuspension = true;
    this.#search.unload();
    await this.#client.saveKeys();
    this.#applySuspension();
    // `status` shows a failure.
    await this.#context.store.flush().catch(() => {});
  }

  /** Connects at once, or tests the open connection. Call it in the foreground, and when the network changes. */
  resume(): void {
    this.#wantsSuspension = false;
    this.#client.probe(PROBE_MS);
    this.#applySuspension();
    this.#presences.announce();
  }

  /**
   * Stores the missed messages and the list after a push, and resolves to whether that has finished in time. A suspended
   * messenger disconnects again afterwards.
   */
  async fetch(timeoutMs: number): Promise<boolean> {
    checkTimeout(timeoutMs);
    try {
      await this.#connected(timeoutMs, async (isOver) => {
        // A login in between means that the socket was dead, and brings the missed messages.
        for (let login = -1; login !== this.#logins; ) {
          await this.#until(() => isOver() || (this.#client.state === "online" && this.#syncedLogin === this.#logins));
          if (isOver()) return;
          login = this.#logins;
          await this.#chats.sync();
          await this.#client.drained();
        }
        await this.#chats.reloaded;
        await this.#context.store.flush();
      });
      return true;
    } catch (error) {
      if (error instanceof TimError && isOutage(error)) return false;
      throw error;
    }
  }

  /** Registers this device for push notifications, now and after each login. Offline, it only stores the registration. */
  registerPush(provider: PushRecord["provider"], address: string): Promise<void> {
    return this.#chats.parts.deferred.registerPush({ provider, address });
  }

  /** Deletes this device's push registration. It needs a connection. */
  unregisterPush(): Promise<void> {
    return this.#chats.parts.deferred.unregisterPush();
  }

  /**
   * Yields the lines of the account's export, from the server. `name` is the login name.
   * Rooms that the account has left need an administrator's export.
   */
  exportAccount(name?: string): AsyncGenerator<string> {
    return this.#client.exportAccount(name);
  }

  /** Clears `status.error`, and deletes the damaged unsent messages that it has reported. */
  dismissError(): void {
    for (const key of this.#saved.lostKeys.splice(0)) this.#context.store.set(key, undefined);
    this.#error = undefined;
    this.#status.changed();
  }

  /** Disconnects. Unsent messages stay in the storage. */
  async close(): Promise<void> {
    const tab = this.#takeTab();
    this.#client.close();
    await this.#erasure;
    await this.#context.store.close();
    tab?.release();
  }

  /**
   * Removes this device from the account, with its credential and push registration, and erases its storage and keys.
   * It erases them also if the server has not confirmed the removal.
   */
  async logout(options: LogoutOptions = {}): Promise<Logout> {
    const { discardUnsent, keepKeys, signOn, timeoutMs = 5000 } = options;
    const [{ outbox, settings }, ended] = [this.#chats.parts, this.#ended];
    checkTimeout(timeoutMs);
    if (ended === "otherTab" || ended === "closed") return this.#reopenForLogout(options);
    if (outbox.entries.length > 0 && !discardUnsent) {
      const text = `${outbox.entries.length} message(s) are unsent; wait for the network, or pass discardUnsent`;
      throw new TimError("rejected", text, { reason: "unsent" });
    }
    this.#ended = "loggedOut";
    for (const { record } of outbox.entries) outbox.cancel(record.content.id).catch(() => {});
    const removal =
      signOn && "credential" in signOn.credentials
        ? cancellable(undefined, timeoutMs, () => this.#endSignOn(signOn))
        : this.#connected(timeoutMs, () => this.#removeDevice());
    const result = await removal.catch(() => ({ deviceRemoved: false }));
    if (!result.deviceRemoved) this.#context.log("warn", "the server has not confirmed this device's removal");
    await this.#erase();
    const hasKeys = settings.encryption && this.#client.account && ended !== "otherAccount";
    if (hasKeys && !keepKeys) await this.encryption.deleteLocalKeys();
    return result;
  }

  /** Deletes the account on the server, as the client's call does, and then erases the storage. */
  async deleteAccount(password: string, name?: string): Promise<void> {
    await this.#client.ifOnline(() => this.#client.deleteAccount(password, name));
    this.#ended = "loggedOut";
    await this.#erase();
  }

  /** Disconnects and empties the storage. Unlike `logout`, it leaves the device's credential and keys valid. */
  async erase(): Promise<void> {
    if (this.#chats.parts.deferred.hasPush)
      await this.#connected(UNREGISTER_MS, () => this.unregisterPush()).catch(() => {});
    await this.#erase();
  }

  async #erase(): Promise<void> {
    const [{ settings, store }, held] = [this.#context, this.#takeTab()];
    this.#client.close();
    this.#search.unload();
    this.#status.changed();
    // Another tab would go on writing.
    const tab = held ?? (settings.tabs ? await Tab.claim(settings.tabs) : undefined);
    await store.erase().finally(() => tab?.release());
  }

  async #reopenForLogout(options: LogoutOptions): Promise<Logout> {
    await this.close();
    const reopened = await Messenger.open(this.#context.settings);
    const result = await reopened.logout(options).finally(() => reopened.close());
    this.#ended = "loggedOut";
    this.#status.changed();
    return result;
  }

  async #endSignOn(signOn: SignOnLogout): Promise<Logout> {
    return { deviceRemoved: true, providerUrl: await endSignOn(this.#client.url, signOn, this.#context.settings) };
  }

  async #removeDevice(): Promise<Logout> {
    await this.online();
    await this.#client.removeDevice(this.#saved.device.id).catch((error) => {
      // The server may end the session before it responds, and a repetition finds no device.
      if (error.kind !== "loggedOut" && error.code !== Code.Invalid) throw error;
    });
    return { deviceRemoved: true };
  }

  /** Runs `work` with a tested connection, also while suspended. */
  async #connected<Result>(timeoutMs: number, work: (isOver: () => boolean) => Promise<Result>): Promise<Result> {
    let isOver = false;
    this.#holds++;
    this.#client.probe(Math.min(PROBE_MS, timeoutMs / 2));
    this.#applySuspension();
    try {
      return await cancellable(undefined, timeoutMs, () => work(() => isOver));
    } finally {
      isOver = true;
      this.#holds--;
      if (this.#wantsSuspension) this.#applySuspension();
    }
  }

  async #until(holds: () => boolean): Promise<void> {
    await until(this.#status, () => this.#client.state === "closed" || holds());
    if (this.#client.state === "closed") throw this.#cause ?? closed();
  }

  #hold(tab: Tab): void {
    this.#tab = tab;
    tab.isBusy = () => this.#isBusy || this.#chats.parts.outbox.isUploading;
    tab.onLost = () => {
      this.#ended ??= "otherTab";
      // Closing an open socket would end a login token.
      this.#client.disconnect();
      void this.close();
    };
    if (tab.isLost) tab.onLost();
  }

  /** The caller has to release it. */
  #takeTab(): Tab | undefined {
    const tab = this.#tab;
    this.#tab = undefined;
    return tab;
  }

  #listen(): void {
    const client = this.#client;
    this.#chats.onRoomUnlisted = (room) => {
      this.#rooms.delete(room);
      this.#members.delete(room);
    };
    client.on("profile", ({ account }) => this.#profiles.refresh(account));
    client.on("changed", ({ conversation }) => conversation?.room && this.#roomChanged(conversation.room));
    client.on("notice", ({ room, account }) => {
      if (room) this.#roomChanged(room);
      // Only friends get the event `profile`, so a new friend may have changed it unnoticed.
      else if (account) this.#profiles.refresh(account);
    });
    this.#chats.onEntriesChanged = (conversations) => this.#presences.followFriends(conversations, !this.#isSynced);
    client.onListSynced = () => {
      // A first sync without changes has not reported the stored friends yet.
      if (!this.#isSynced)
        this.#presences.followFriends(
          client.conversations.map((it) => it.conversation),
          true,
        );
      if (!this.#isSynced) this.#status.changed();
      this.#isSynced = true;
    };
    client.on("synced", () => {
      this.#syncedLogin = this.#logins;
      this.#context.log("debug", "the missed messages are stored");
      this.#status.changed();
    });
    client.on("error", (error) => {
      // Background work that waits for a connection times out. `status.state` explains that.
      if (error.kind === "timeout" && client.state !== "online") return;
      this.#failed(error.cause instanceof StorageError ? error.cause : error);
    });
  }

  #roomChanged(room: string): void {
    this.#rooms.refresh(room);
    this.#members.refresh(room);
  }

  #applySuspension(): void {
    this.#client.setSuspended(this.#wantsSuspension && this.#holds === 0);
    this.#status.changed();
  }

  #stateChanged(state: State, cause?: TimError): void {
    const [client, { device }] = [this.#client, this.#saved];
    if (state === "online" && device.account && device.account !== client.account) {
      const text = "the storage belongs to another account; use one storage per account, or erase it first";
      this.#ended = "otherAccount";
      client.close();
      this.#cause = new StorageError("otherAccount", text);
      return;
    }
    this.#cause = cause;
    if (state === "online") {
      if (!device.account) this.#context.store.set(Key.device, Object.assign(device, { account: client.account }));
      this.#logins++;
    } else if (state === "closed") this.#closed(cause);
    this.#context.log(cause ? "warn" : "info", this.#cause ? `${state}: ${this.#cause.message}` : state);
    this.#chats.connectionChanged();
    // The client reports a failure, and retries.
    if (state === "online") this.#chats.sync().catch(() => {});
    this.#status.changed();
  }

  #closed(cause?: TimError): void {
    this.#ended ??= cause && cause.kind !== "timeout" ? "loginRequired" : "closed";
    if (this.#ended === "otherTab") {
      this.#cause = new TimError("closed", "another tab has taken over; open the messenger again to take it back");
    }
    if (this.#ended === "loggedOut") this.#cause = undefined;
    else if (isDeviceRemoved(cause)) this.#erasure = this.#eraseRemoved();
    else if (this.#tab) void this.close();
  }

  /** The failure of one erasure does not stop the other. */
  async #eraseRemoved(): Promise<void> {
    const hasKeys = this.#context.settings.encryption && this.#client.account;
    const report = (error: Error) => this.#failed(error);
    await Promise.all([this.#erase().catch(report), hasKeys && this.encryption.deleteLocalKeys().catch(report)]);
  }

  /** The loss of unsent messages stays until it is dismissed. */
  #failed(error: Error): void {
    this.#context.log("error", error.message);
    if (this.#saved.lostKeys.length === 0) this.#error = error;
    this.#status.changed();
  }
}
