// The app layer's entry point. It connects the client's events to the conversations, the outbox and the storage.

import { toAccount } from "../address.ts";
import type { Client } from "../client.ts";
import type { State } from "../connection.ts";
import { byRank } from "../conversation_list.ts";
import { isOutage, TimError } from "../errors.ts";
import type { ConversationSummary } from "../extension.ts";
import type { ClientOptions } from "../messaging.ts";
import type { Conversation, Event } from "../model.ts";
import { cancellable } from "../platform.ts";
import type { TimelineState } from "../timeline_state.ts";
import { AppClient } from "./app_client.ts";
import { Chat, type ChatHost, chatId } from "./chat.ts";
import { Deferred, type PushRecord } from "./deferred.ts";
import { Computed, type Observable } from "./observable.ts";
import { Outbox } from "./outbox.ts";
import { checkTimeout } from "./peek.ts";
import { readSaved, type Saved } from "./saved.ts";
import { type AppStorage, StorageError } from "./storage.ts";
import { Key, Store } from "./store.ts";
import { type Timeline, type TimelineHost, type TimelineItem, TimelineView, toTimelineItem } from "./timeline.ts";

/** The conversations whose messages stay in memory without a subscriber. */
const LOADED_MAX = 20;
/** The nodes notice a rewind one by one, so lost entries can still be delivered for this long after its announcement. */
const REWIND_SETTLING_MS = 10_000;

export interface MessengerOptions extends Omit<ClientOptions, "sync" | "extensions" | "localStore"> {
  storage: AppStorage;
  /** The number of messages that each conversation keeps in the storage. Default: 1,000. */
  messagesMax?: number;
  /** In rooms of over 100 members, a timeline fetches receipts only on `refresh`. Default: also when it opens. */
  receiptsOnDemand?: boolean;
}

export interface Status {
  state: State | "suspended";
  /** Empty until the device's first login. */
  account: string;
  /** The cause of `reconnecting` or `closed`. */
  cause?: Error;
  /** A failure of the storage or of background work. It stays until `dismissError`. */
  error?: Error;
}

export interface UnsentMessage {
  conversation: Conversation;
  item: TimelineItem;
}

export class Messenger {
  #client: AppClient;
  #host: ChatHost & TimelineHost;
  #saved: Pick<Saved, "device" | "lostKeys">;
  /** By `chatId`. */
  #chats = new Map<string, Chat>();
  #views = new Map<Chat, TimelineView>();
  /** The least recently changed comes first. */
  #loaded = new Set<Chat>();
  /** The client's entries by `chatId`, once it has synced or predicted any. */
  #listed?: Map<string, ConversationSummary>;
  #listVersion = "";
  #lastReload = Promise.resolve();
  #logins = 0;
  /** The latest login whose offline messages are stored. */
  #syncedLogin = 0;
  #wantsSuspension = false;
  /** The calls of `fetch` in progress, which keep the connection. */
  #fetches = 0;
  #settling?: ReturnType<typeof setTimeout>;
  #cause?: Error;
  #error?: Error;

  #conversations = new Computed<readonly ConversationSummary[]>(() =>
    [...this.#chats.values()].flatMap((chat) => this.#host.deferred.summaryOf(chat) ?? []).sort(byRank),
  );
  #unsent = new Computed<readonly UnsentMessage[]>((previous) => {
    const known = new Map(previous?.map((each) => [each.item, each]));
    return this.#host.outbox.entries.map(({ chat: { conversation }, item: source }) => {
      const item = toTimelineItem(source);
      return known.get(item) ?? { conversation, item };
    });
  });
  #status = new Computed<Status>(() => {
    const { state: current = "connecting", isSuspended } = this.#client;
    const state = isSuspended && current !== "closed" ? "suspended" : current;
    return { state, account: this.#saved.device.account, cause: this.#cause, error: this.#error };
  });

  /** Pinned first, then by latest activity. */
  readonly conversations: Observable<readonly ConversationSummary[]> = this.#conversations;
  /** The messages and changes of all conversations that are queued or have failed. */
  readonly unsent: Observable<readonly UnsentMessage[]> = this.#unsent;
  readonly status: Observable<Status> = this.#status;

  /** Resolves once it has read the storage, without waiting for the network. It then connects until it is closed. */
  static async open({
    storage,
    messagesMax = 1000,
    receiptsOnDemand = false,
    ...options
  }: MessengerOptions): Promise<Messenger> {
    if (!storage?.read || !storage.write) throw new TypeError("the option storage needs the methods read and write");
    if (!(Number.isInteger(messagesMax) && messagesMax >= 1)) throw new RangeError("messagesMax must be at least 1");
    let report = (_: StorageError) => {};
    const store = new Store(storage, (error) => report(error));
    const saved = await readSaved(store, options.device?.id);
    const device = { ...options.device, id: saved.device.id };
    const client = new AppClient({ ...options, device, localStore: true, sync: saved.list ?? true });
    const messenger = new Messenger(client, store, { messagesMax, receiptsOnDemand }, saved);
    report = (error) => messenger.#failed(error);
    return messenger;
  }

  private constructor(
    client: AppClient,
    store: Store,
    options: Pick<TimelineHost, "messagesMax" | "receiptsOnDemand">,
    saved: Saved,
  ) {
    const login = () => (client.state === "online" ? this.#logins : 0);
    const [changed, failed] = [(chat: Chat) => this.#changed(chat), (error: Error) => this.#failed(error)];
    const host = { ...options, client, store, login, changed, failed };
    this.#client = client;
    this.#host = {
      ...host,
      outbox: new Outbox(host),
      deferred: new Deferred(host, saved.push),
      inTurn: (work) => {
        // The store has reported a failure, and the next sync repeats the work.
        this.#lastReload = this.#lastReload.then(work).catch(() => {});
      },
    };
    this.#saved = { device: saved.device, lostKeys: saved.lostKeys };
    this.#error = saved.error;
    for (const record of saved.chats) this.#chats.set(chatId(record.conversation), new Chat(this.#host, record, true));
    // Without a record, the epoch of a reply target is unknown.
    for (const record of saved.unsent) this.#host.outbox.restore(this.#chat(record.conversation, -1), record);
    for (const record of saved.reads) this.#host.deferred.restore(this.#chat(record.conversation, -1), record);
    this.#listen();
    client.start(saved.device.account);
  }

  /** For every other call and event. Its edits, reactions, erasures and messages also reach the timelines. */
  get client(): Client {
    return this.#client;
  }

  /** Returns the same object for the same conversation. It loads its messages while it has a subscriber. */
  timeline(conversation: Conversation): Timeline {
    const chat = this.#chat(conversation);
    const view = this.#views.get(chat) ?? new TimelineView(this.#host, chat);
    this.#views.set(chat, view);
    return view;
  }

  /** Disconnects until `resume`, so that the server sends push notifications. Call it when the app enters the background. */
  async suspend(): Promise<void> {
    this.#wantsSuspension = true;
    await this.#client.saveKeys();
    this.#applySuspension();
    // `status` shows a failure.
    await this.#host.store.flush().catch(() => {});
  }

  /** Connects at once, unless there is a connection. Call it in the foreground, and when the network returns. */
  resume(): void {
    this.#wantsSuspension = false;
    this.#applySuspension();
  }

  /**
   * Stores the missed messages and the list after a push, and resolves to whether that has finished in time. A suspended
   * messenger disconnects again afterwards.
   */
  async fetch(timeoutMs: number): Promise<boolean> {
    checkTimeout(timeoutMs);
    let stopWaiting = () => {};
    const synced = new Promise<void>((resolve, reject) => {
      const check = () => {
        const { state } = this.#client;
        if (state === "closed")
          reject(this.#cause ?? new TimError("closed", "the messenger is closed; open a new one"));
        else if (state === "online" && this.#syncedLogin === this.#logins) resolve();
      };
      stopWaiting = this.#status.subscribe(check);
      check();
    });
    this.#fetches++;
    this.#applySuspension();
    try {
      await cancellable(undefined, timeoutMs, async () => {
        await synced;
        // Its response also shows that a connection from before the app was frozen still works.
        await this.#client.syncConversations();
        await this.#followList();
        await this.#host.store.flush();
      });
      return true;
    } catch (error) {
      if (error instanceof TimError && isOutage(error)) return false;
      throw error;
    } finally {
      stopWaiting();
      this.#fetches--;
      if (this.#wantsSuspension) this.#applySuspension();
    }
  }

  /** Registers this device for push notifications, now and after each login. Offline, it only stores the registration. */
  registerPush(provider: PushRecord["provider"], address: string): Promise<void> {
    return this.#host.deferred.registerPush({ provider, address });
  }

  /** Deletes this device's push registration. It needs a connection. */
  unregisterPush(): Promise<void> {
    return this.#host.deferred.unregisterPush();
  }

  /** Clears `status.error`, and deletes the damaged unsent messages that it has reported. */
  dismissError(): void {
    for (const key of this.#saved.lostKeys.splice(0)) this.#host.store.set(key, undefined);
    this.#error = undefined;
    this.#status.changed();
  }

  /** Disconnects. Unsent messages stay in the storage. */
  close(): Promise<void> {
    this.#client.close();
    return this.#host.store.close();
  }

  /** Disconnects and empties the storage, including unsent messages. Call it at logout. */
  erase(): Promise<void> {
    this.#client.close();
    return this.#host.store.erase();
  }

  #listen(): void {
    const client = this.#client;
    client.onOwnChange = (event) => this.#apply(event);
    for (const name of ["message", "edited", "reaction", "revoked", "burned"] as const) {
      client.on(name, (value) => this.#apply([name, value] as Event));
    }
    client.on("growing", ({ conversation, from, id, text, hasGap }) => {
      this.#show(conversation, (state) => state.grow(from, id, hasGap ? `…${text}` : text));
      this.#viewOf(conversation)?.setTyping(from, false);
    });
    client.on("discarded", ({ conversation, from, id }) => this.#show(conversation, (it) => it.stopGrowing(from, id)));
    client.on("typing", ({ conversation, account }) => this.#viewOf(conversation)?.setTyping(account, true));
    client.on("read", ({ conversation, account, mid }) => this.#viewOf(conversation)?.setReceipt(account, mid));
    client.on("conversations", () => this.#followList().catch(() => {}));
    client.on("rewind", () => {
      this.#verifyOnceSettled();
      return this.#followList();
    });
    client.on("synced", () => {
      this.#syncedLogin = this.#logins;
      this.#status.changed();
    });
    client.on("state", ({ state, error }) => this.#stateChanged(state, error));
    client.on("error", (error) => {
      // Background work that waits for a connection times out. `status.state` explains that.
      if (error.kind === "timeout" && client.state !== "online") return;
      this.#failed(error.cause instanceof StorageError ? error.cause : error);
    });
  }

  #applySuspension(): void {
    this.#client.setSuspended(this.#wantsSuspension && this.#fetches === 0);
    this.#status.changed();
  }

  #verifyOnceSettled(): void {
    clearTimeout(this.#settling);
    this.#settling = setTimeout(() => this.#verify(), REWIND_SETTLING_MS);
  }

  /** Makes the timelines compare what they show with the server's history. */
  #verify(): void {
    for (const chat of this.#chats.values()) chat.state.stale();
    for (const view of this.#views.values()) view.verify();
  }

  /** The client confirms a delivery once this has resolved. */
  async #apply([name, value]: Event): Promise<void> {
    let change: (state: TimelineState) => void;
    if (name === "message") change = (state) => state.add(value);
    else if (name === "edited") change = (state) => state.edit(value);
    else if (name === "reaction") change = (state) => state.react(value);
    else if (name === "revoked" || name === "burned") change = (state) => state.erase(value.mid);
    else return;
    if (name === "message") this.#viewOf(value.conversation)?.setTyping(value.from, false);
    await this.#chat(value.conversation).update(change);
    await this.#host.store.flush();
  }

  #show(conversation: Conversation, change: (state: TimelineState) => void): void {
    const chat = this.#chat(conversation);
    change(chat.state);
    this.#views.get(chat)?.changed();
  }

  #stateChanged(state: State, cause?: Error): void {
    const [client, { device }] = [this.#client, this.#saved];
    if (state === "online" && device.account && device.account !== client.account) {
      const text = "the storage belongs to another account; use one storage per account, or erase it first";
      client.close();
      this.#cause = new StorageError("otherAccount", text);
      return;
    }
    this.#cause = cause;
    if (state === "online") {
      if (!device.account) this.#host.store.set(Key.device, Object.assign(device, { account: client.account }));
      this.#logins++;
      // The client reports a failure, and retries.
      this.#syncAfterLogin().catch(() => {});
      // A change may have been missed, for example the echo of an edit.
      this.#verify();
    } else for (const view of this.#views.values()) view.connectionChanged();
    if (state === "closed") clearTimeout(this.#settling);
    this.#host.outbox.connectionChanged();
    this.#host.deferred.connectionChanged();
    this.#status.changed();
  }

  async #syncAfterLogin(): Promise<void> {
    const unlisted = [...this.#chats.values()].filter((chat) => chat.mayHaveMessages && !chat.summary);
    await Promise.all([this.#followEpoch(), this.#client.syncConversations()]);
    await this.#followList();
    // These left the list before it showed them.
    for (const chat of unlisted) if (!chat.summary) await chat.update((state) => state.reset());
  }

  /** The client announces no rewind if its saved list was damaged. */
  #followEpoch(): Promise<unknown> {
    const [chats, { rewindEpoch }] = [[...this.#chats.values()], this.#client];
    if (chats.some((chat) => chat.rewindEpoch !== rewindEpoch)) this.#verifyOnceSettled();
    return Promise.all(chats.map((chat) => chat.follow(chat.summary, rewindEpoch)));
  }

  async #followList(): Promise<void> {
    const [client, { store }] = [this.#client, this.#host];
    // Before the state event, the client has cleared the list of another account.
    if (client.state === "closed" || client.account !== this.#saved.device.account) return;
    const listed = new Map(client.conversations.map((each) => [this.#chat(each.conversation).id, each]));
    const list = client.exportConversations();
    const version = `${list.rewindEpoch} ${list.token}`;
    if (version !== this.#listVersion) store.set(Key.list, list);
    [this.#listed, this.#listVersion] = [listed, version];
    this.#conversations.changed();
    await Promise.all([...this.#chats.values()].map((chat) => chat.follow(listed.get(chat.id), client.rewindEpoch)));
  }

  #chat(conversation: Conversation, rewindEpoch = this.#client.rewindEpoch): Chat {
    const { account, room } = conversation;
    const known = this.#chats.get(chatId(conversation));
    if (known) return known;
    const own = account === undefined ? { room } : { account: toAccount(account) };
    const chat = new Chat(this.#host, { conversation: own, rewindEpoch }, false);
    this.#chats.set(chat.id, chat);
    return chat;
  }

  #viewOf(conversation: Conversation): TimelineView | undefined {
    const chat = this.#chats.get(chatId(conversation));
    return chat && this.#views.get(chat);
  }

  #changed(chat: Chat): void {
    this.#host.outbox.follow(chat);
    this.#views.get(chat)?.changed();
    this.#unsent.changed();
    this.#conversations.changed();
    const summary = this.#listed?.get(chat.id);
    if (summary) chat.showPreview(summary);
    this.#loaded.delete(chat);
    if (chat.isLoaded) this.#loaded.add(chat);
    for (const other of [...this.#loaded].slice(0, -LOADED_MAX)) {
      other.unload();
      if (!other.isLoaded) this.#loaded.delete(other);
    }
  }

  /** The loss of unsent messages stays until it is dismissed. */
  #failed(error: Error): void {
    if (this.#saved.lostKeys.length === 0) this.#error = error;
    this.#status.changed();
  }
}
