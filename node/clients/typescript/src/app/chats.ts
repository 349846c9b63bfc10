// All conversations on this device. Applies the client's deliveries and list to them, and derives the observables.

import { toAccount } from "../address.ts";
import { type ConversationSummary, toWatchedRoom } from "../extension.ts";
import { type Conversation, conversationId, type Event, isOwnMessage, type Notice, OdType } from "../model.ts";
import { Ranking } from "../ranking.ts";
import type { TimelineState } from "../timeline_state.ts";
import { Chat, type ChatHost, SYSTEM } from "./chat.ts";
import type { Context } from "./context.ts";
import { Deferred } from "./deferred.ts";
import { Drafts } from "./drafts.ts";
import { EventLog, type Reference } from "./events.ts";
import { type TimelineItem, toTimelineItem } from "./items.ts";
import { type ConversationEntry, withChangedPreview, withUnsent } from "./list.ts";
import { MediaCache } from "./media_cache.ts";
import { Computed, reuse } from "./observable.ts";
import { Outbox } from "./outbox.ts";
import { isTransient } from "./retry.ts";
import type { DeviceRecord, Saved } from "./saved.ts";
import { chatId } from "./store.ts";
import { StoredList } from "./stored_list.ts";
import { addSystemMessage, type SystemMessage, toJoinRequest } from "./system.ts";
import { type TimelineHost, TimelineView } from "./timeline_view.ts";
import { Watch } from "./watch.ts";

/** The conversations whose messages stay in memory without a subscriber. */
const LOADED_MAX = 20;
/** The nodes notice a rewind one by one, so lost entries can still be delivered for this long after its announcement. */
const REWIND_SETTLING_MS = 10_000;

export interface UnsentMessage {
  conversation: Conversation;
  item: TimelineItem;
}

export class Chats {
  readonly parts: ChatHost & TimelineHost;
  readonly events: EventLog;
  onRoomUnlisted = (_room: string) => {};
  /** Takes the conversations whose entries in the client's list may have changed. */
  onEntriesChanged = (_conversations: Conversation[]) => {};
  #device: DeviceRecord;
  /** By `chatId`. */
  #chats = new Map<string, Chat>();
  #views = new Map<Chat, TimelineView>();
  /** The least recently changed comes first. */
  #loaded = new Set<Chat>();
  /** The client's entries that the conversations have followed. */
  #listed = new Map<Chat, ConversationSummary | undefined>();
  #storedList: StoredList;
  /** The epoch in which all conversations have followed the client's list, once it has synced or predicted anything. */
  #followedEpoch?: number;
  /** They have to follow the client's list, because their entry has changed or an earlier attempt is unfinished. */
  #behind = new Set<Chat>();
  #ranking = new Ranking<ConversationEntry>();
  /** Their entries in `#ranking` may be outdated. */
  #unranked = new Set<Chat>();
  #typingViews = new Set<TimelineView>();
  /** They have messages, but no entry. Unless a sync that starts later lists them, this account has left them. */
  #doubtful = new Set<Chat>();
  #lastReload = Promise.resolve();
  #settling?: ReturnType<typeof setTimeout>;

  readonly list = new Computed<readonly ConversationEntry[]>(() => {
    const { outbox, deferred, settings } = this.parts;
    const newest = new Map(
      outbox.entries.flatMap((entry) => (entry.record.content.change ? [] : [[entry.chat, entry]])),
    );
    const changes = outbox.entries.filter(({ record }) => record.content.change);
    const entryOf = (chat: Chat) => {
      const [summary, unsent] = [deferred.summaryOf(chat), newest.get(chat)];
      const own = changes.filter((entry) => entry.chat === chat).map(({ item }) => toTimelineItem(item));
      const listed = summary && withChangedPreview(summary, own, () => chat.messages.map(toTimelineItem));
      return unsent ? withUnsent(listed, toTimelineItem(unsent.item), unsent.record) : listed;
    };
    for (const chat of this.#unranked)
      if (settings.listSystem || !chat.isSystem) this.#ranking.set(chat.id, entryOf(chat));
    this.#unranked.clear();
    return this.#ranking.items;
  });
  readonly unsent = new Computed<readonly UnsentMessage[]>((previous) => {
    const known = new Map(previous?.map((each) => [each.item, each]));
    return this.parts.outbox.entries.map(({ chat: { conversation }, item: source }) => {
      const item = toTimelineItem(source);
      return known.get(item) ?? { conversation, item };
    });
  });
  readonly typing = new Computed<Readonly<Record<string, readonly string[]>>>((previous) => {
    const all: Record<string, readonly string[]> = {};
    for (const view of this.#typingViews) {
      const [id, { typing }] = [conversationId(view.conversation), view];
      if (typing.length > 0) all[id] = reuse(previous?.[id], typing);
      else this.#typingViews.delete(view);
    }
    return all;
  });

  constructor(context: Context, saved: Saved) {
    this.list.isStable = true;
    this.#device = saved.device;
    this.#storedList = new StoredList(context.store, saved.tokenPieces);
    this.events = new EventLog(context, saved.events, (reference) => this.#find(reference));
    const host = { ...context, events: this.events, changed: (chat: Chat) => this.#changed(chat) };
    const [outbox, deferred, drafts] = [new Outbox(host), new Deferred(host, saved.push), new Drafts(context.store)];
    this.parts = {
      ...host,
      outbox,
      deferred,
      drafts,
      media: new MediaCache(context, saved.cache),
      watch: new Watch(context),
      typingChanged: (view) => {
        this.#typingViews.add(view);
        this.typing.changed();
      },
      inTurn: (work) => {
        // The store has reported a failure, and the next sync repeats the work.
        this.#lastReload = this.#lastReload.then(work).catch(() => {});
      },
    };
    for (const record of saved.chats) this.#chats.set(chatId(record.conversation), new Chat(this.parts, record, true));
    // Without a record, the epoch of a reply target may be unknown.
    for (const record of saved.unsent)
      outbox.restore(this.#chat(record.conversation, record.rewindEpoch ?? -1), record);
    for (const record of saved.reads) deferred.restore(this.#chat(record.conversation, -1), record);
    for (const record of saved.drafts) drafts.restore(this.#chat(record.conversation, record.rewindEpoch), record);
    this.#unranked = new Set(this.#chats.values());
    this.#listen();
  }

  view(conversation: Conversation): TimelineView {
    const chat = this.#chat(conversation);
    const view = this.#views.get(chat) ?? new TimelineView(this.parts, chat);
    this.#views.set(chat, view);
    return view;
  }

  watch(conversation?: Conversation): void {
    const room = toWatchedRoom(conversation);
    if (this.parts.watch.show(room) && room) this.#viewOf({ room })?.missedReceipts();
  }

  /** Call it when the connection's state changes, and after a login also `sync`. */
  connectionChanged(): void {
    const { client, outbox, deferred } = this.parts;
    if (client.state === "online") {
      this.parts.watch.send();
      for (const chat of this.#remote) if (chat.mayHaveMessages && !chat.summary) this.#doubtful.add(chat);
      this.#followEpoch().catch(() => {});
      // A change may have been missed, for example the echo of an edit.
      this.#verify();
    } else for (const view of this.#views.values()) view.connectionChanged();
    if (client.state === "closed") clearTimeout(this.#settling);
    outbox.connectionChanged();
    deferred.connectionChanged();
  }

  /** Fetches the list's changes, and applies them. */
  async sync(): Promise<void> {
    const doubtful = [...this.#doubtful];
    await this.parts.client.syncConversations();
    await this.#followList();
    for (const chat of doubtful) this.#doubtful.delete(chat);
    for (const chat of doubtful) if (!chat.summary) await chat.update((state) => state.reset());
  }

  /** Resolves once the messages that the list has invalidated so far are replaced. */
  get reloaded(): Promise<void> {
    return this.#lastReload;
  }

  get #remote(): Chat[] {
    return [...this.#chats.values()].filter(({ isSystem }) => !isSystem);
  }

  #listen(): void {
    const { client } = this.parts;
    client.syncedList().onChange = (conversation) => this.#behind.add(this.#chat(conversation));
    client.onOwnChange = (event) => this.#apply(event);
    for (const name of ["message", "edited", "reaction", "revoked", "burned", "gap"] as const) {
      client.on(name, (value) => this.#apply([name, value] as Event));
    }
    client.on("system", (it) => it.odType === OdType.Message && this.#addSystem({ ...it, from: SYSTEM.account }));
    client.on("notice", (notice) => this.#addNotice(notice));
    client.on("growing", ({ conversation, from, id, text, hasGap }) => {
      this.#show(conversation, (state) => state.grow(from, id, hasGap ? `…${text}` : text));
      this.#viewOf(conversation)?.setTyping(from, false);
    });
    client.on("discarded", ({ conversation, from, id }) => this.#show(conversation, (it) => it.stopGrowing(from, id)));
    client.on("typing", ({ conversation, account }) =>
      this.view(conversation).setTyping(account, account !== client.account),
    );
    client.on("read", ({ conversation, account, mid }) => this.#viewOf(conversation)?.setReceipt(account, mid));
    client.on("pins", ({ conversation }) => this.#viewOf(conversation)?.pinsChanged());
    client.on("conversations", () => this.#followList().catch(() => {}));
    client.on("rewind", () => {
      this.events.add({ type: "rewind" });
      this.#verifyOnceSettled();
      return this.#followList();
    });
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
    if (name === "message") {
      const { conversation, from, id, mid, odType, backend, silent } = value;
      const isNews = odType === OdType.Message && !silent && !isOwnMessage(value, this.parts.client.account);
      if (!backend) this.#viewOf(conversation)?.setTyping(from, false);
      change = (state) => {
        state.add(value);
        if (isNews) this.events.add({ type: "message", conversation, mid, id });
      };
    } else if (name === "edited") change = (state) => state.edit(value);
    else if (name === "reaction") change = (state) => state.react(value, value.account === this.parts.client.account);
    else if (name === "revoked" || name === "burned") change = (state) => state.erase(value.mid);
    else if (name === "gap") change = (state) => state.reset();
    else return;
    if (this.parts.client.syncedList().ignores(value.conversation)) return;
    const chat = this.#chat(value.conversation);
    await chat.update(change);
    if (name === "gap") this.#viewOf(value.conversation)?.pinsChanged();
    // A room's message can arrive after the list that has removed the room.
    if (name === "message" && chat.conversation.room && !chat.summary && !this.#doubtful.has(chat)) {
      this.#doubtful.add(chat);
      this.sync().catch(() => {});
    }
    await this.parts.store.flush();
  }

  async #addSystem(message: SystemMessage): Promise<void> {
    const chat = this.#chat(SYSTEM);
    await chat.update(() => {
      const mid = addSystemMessage(chat, message);
      if (mid) this.events.add({ type: "message", conversation: SYSTEM, mid, id: message.id });
    });
    await this.parts.store.flush();
  }

  async #addNotice(notice: Notice): Promise<void> {
    if (notice.type === "joinRequest" && notice.account) return this.#addSystem(toJoinRequest(notice));
    this.events.add({ type: "notice", notice });
    if (this.parts.settings.durableEvents) await this.parts.store.flush();
  }

  /** Returns an event's message, unless it is gone. */
  async #find({ conversation, mid, id }: Reference): Promise<TimelineItem | undefined> {
    const chat = this.#chat(conversation);
    let item = await chat.update(() => chat.state.lookUp(mid));
    // The storage keeps only the newest messages.
    if (item === null && !chat.isSystem) {
      const message = await this.parts.client.fetchMessage(conversation, mid).catch((error) => {
        if (isTransient(error) || error.kind !== "rejected") throw error;
      });
      if (message) item = chat.state.toItem(message);
    }
    return item?.state === "sent" && item.id === id ? toTimelineItem(item) : undefined;
  }

  #show(conversation: Conversation, change: (state: TimelineState) => void): void {
    const chat = this.#chat(conversation);
    change(chat.state);
    this.#views.get(chat)?.changed();
  }

  /** The client announces no rewind without its saved list. */
  #followEpoch(): Promise<unknown> {
    const [chats, { rewindEpoch }] = [this.#remote, this.parts.client];
    if (chats.some((chat) => chat.rewindEpoch !== rewindEpoch)) this.#verifyOnceSettled();
    return Promise.all(chats.map((chat) => chat.follow(chat.summary, rewindEpoch)));
  }

  async #followList(): Promise<void> {
    const { client } = this.parts;
    const [{ account, rewindEpoch }, list] = [client, client.syncedList()];
    // Before the state event, the client has cleared the list of another account.
    if (client.state === "closed" || account !== this.#device.account) return;
    // A crash may have left any record behind the list, and a rewind outdates them all.
    if (this.#followedEpoch !== rewindEpoch) {
      for (const { conversation } of list.items) this.#chat(conversation);
      this.#behind = new Set(this.#remote);
      this.#followedEpoch = rewindEpoch;
    }
    const chats = [...this.#behind];
    // Nothing waits in between, so the token and the entries that it covers share a write.
    this.#storedList.save({ account, rewindEpoch, count: list.count }, list.token);
    const followed = chats.map((chat) => {
      const { conversation, summary } = chat;
      const listed = list.get(conversation);
      if (summary && conversation.room && !listed) this.onRoomUnlisted(conversation.room);
      this.#listed.set(chat, listed);
      this.#unranked.add(chat);
      const done = chat.follow(listed, rewindEpoch);
      chat.setWire(list.wireOf(conversation));
      if (chat.isSettled) this.#behind.delete(chat);
      return done;
    });
    this.list.changed();
    this.onEntriesChanged(chats.map(({ conversation }) => conversation));
    await Promise.all(followed);
  }

  #chat(conversation: Conversation, rewindEpoch = this.parts.client.rewindEpoch): Chat {
    const { account, room } = conversation;
    const known = this.#chats.get(chatId(conversation));
    if (known) return known;
    const own = account === undefined ? { room } : { account: toAccount(account) };
    const chat = new Chat(this.parts, { conversation: own, rewindEpoch }, false);
    this.#chats.set(chat.id, chat);
    return chat;
  }

  #viewOf(conversation: Conversation): TimelineView | undefined {
    const chat = this.#chats.get(chatId(conversation));
    return chat && this.#views.get(chat);
  }

  #changed(chat: Chat): void {
    this.parts.outbox.follow(chat);
    this.parts.drafts.follow(chat);
    this.#views.get(chat)?.changed();
    this.unsent.changed();
    this.#unranked.add(chat);
    this.list.changed();
    const summary = this.#listed.get(chat);
    if (summary) chat.showPreview(summary);
    this.#loaded.delete(chat);
    if (chat.isLoaded) this.#loaded.add(chat);
    for (const other of [...this.#loaded].slice(0, -LOADED_MAX)) {
      other.unload();
      if (!other.isLoaded) this.#loaded.delete(other);
    }
  }
}
