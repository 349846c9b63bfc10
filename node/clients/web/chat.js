// The state of one login: the app layer, and what the page adds to it. No DOM.

import { Applicants } from "./contacts/applicants.js";
import { attempt, describe, whyFailed } from "./shared/errors.js";
import { excerpt } from "./shared/format.js";
import { t } from "./shared/i18n.js";
import { redraws } from "./shared/late.js";
import { Keys } from "./encryption/keys.js";
import { calls, loaded } from "./on_demand.js";
import { People } from "./contacts/people.js";
import { isNetworkId, isOwnMessage, mentionsAccount } from "@timcluster/client";
import {
  byRecency,
  contactOf,
  hasPlaceholder,
  isLocal,
  isPrivate,
  keyOf,
  SYSTEM,
  unlisted,
} from "./conversations/summaries.js";
import { CHAT_MESSAGE, Thread } from "./thread/thread.js";

/** @import { PrivateChats } from "./encryption/private_chats.js" */
/** @import { Conversation, ConversationSummary, DirectorySettings, Events, Message, Notice } from "@timcluster/client" */
/** @import { Messenger, UnsentMessage } from "@timcluster/client/app" */
/** @import { History } from "./account/history.js" */
/** @import { LoginArea } from "./account/login_area.js" */

/** One message changes the app layer in several microtasks. A hidden tab would delay a timer. @param {() => void} work */
function inNextTask(work) {
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    work();
  };
  port2.postMessage(undefined);
}

export class Chat {
  /** The conversations that have been opened, by `keyOf`. @type {Map<string, Thread>} */
  threads = new Map();
  applicants = new Applicants(this);
  /** Whether the conversation list has been loaded. */
  synced = false;
  /** Why the conversation list could not be loaded. */
  syncError = "";
  /** The views' callbacks. */
  on = {
    change: () => {},
    /** @param {string} _text */
    notice: (_text) => {},
    /** @param {string} _text */
    message: (_text) => {},
  };
  /** For a user who is not looking. @type {(news: {conversation: Conversation, mid?: number, title: string, text: string}) => void} */
  alert = () => {};
  /** Called after `on.change`. @type {Set<() => void>} */
  watchers = new Set();
  /** The friends and rooms that the list omits. Undefined until they are needed. @type {ConversationSummary[] | undefined} */
  hidden;
  /** Undefined until the user has a private contact or starts to add one. @type {PrivateChats | undefined} */
  private;
  /** Undefined until it is loaded. @type {DirectorySettings | undefined} */
  directory;
  /** An address's writes that have not reached its other host for a while. @type {Events["waiting"]} */
  waiting = [];
  /** Whether only a host that is down has an own file, by the attachment's ID. @type {Map<string, boolean>} */
  isFileStranded = new Map();
  /** The decrypted last messages of chats that the app layer has not loaded, by `keyOf`. @type {Map<string, Message>} */
  previews = new Map();
  /** Set once the server has reported this device's removal. It resolves when the stores are erased. @type {Promise<void> | undefined} */
  erasure;
  /** Whether a call is ringing or in progress. */
  inCall = false;
  /** The messages and edits that have left the composer, but may not be in the outbox yet. */
  #queuing = 0;
  /** The keys of the last list. @type {Set<string>} */
  #listed = new Set();
  /** As of the last change. @type {readonly UnsentMessage[]} */
  #unsent = [];
  /** Accounts with this one's open friend request. A sync can end it before the notice arrives. @type {Set<string>} */
  #asked = new Set();
  #redrawQueued = false;

  /** @param {Messenger} messenger It has just been opened. @param {LoginArea} area Its drafts. @param {History} [history] */
  constructor(messenger, area, history) {
    const { client } = messenger;
    this.messenger = messenger;
    this.client = client;
    this.area = area;
    this.history = history;
    this.people = new People(messenger, () => this.changed());
    this.keys = new Keys(client, () => this.changed());
    /** @type {<Name extends keyof Events>(name: Name, handler: (event: Events[Name]) => void) => void} */
    const on = (name, handler) =>
      client.on(name, (event) => {
        handler(event);
        this.changed();
      });
    on("state", ({ state }) => state === "online" && this.#resync());
    const redraw = () => this.changed();
    on("state", ({ state }) => (state === "closed" ? redraws.delete(redraw) : redraws.add(redraw)));
    on("rewind", () => {
      for (const thread of this.threads.values()) thread.setMembers(undefined);
      this.#resync();
    });
    on("conversations", (list) => {
      this.#followList(list);
      if (this.syncError) this.#resync();
    });
    for (const each of [messenger.conversations, messenger.typing, this.thread({ account: SYSTEM }).timeline])
      each.subscribe(redraw);
    messenger.unsent.subscribe(() => this.#followUnsent());
    // Each keystroke is saved, and usually changes nothing on the screen.
    area.onSaved = () => void (this.#unsent.length > 0 && redraw());
    on("changed", ({ conversation }) => this.#refreshHidden(conversation));
    on("message", (message) => this.#received(message));
    // The last announcement may quote the message.
    on("revoked", () => this.on.message(""));
    on("burned", () => this.on.message(""));
    on("edited", (edit) => mentionsAccount(edit, this.me) && this.announce(edit));
    on("edited", ({ conversation }) => this.previews.delete(keyOf(conversation)) && this.#decryptPreviews());
    on("keys", () => this.people.loadPrivateNames().catch(console.warn));
    // Later deliveries wait until the code has loaded, so it misses none of the call's signals.
    client.on(
      "message",
      (one) => one.extend?.["timcluster.ring"] && attempt(calls(this).then((it) => it.receive(one))),
    );
    on("system", (message) => this.#receivedFromSystem(message));
    on("notice", (notice) => this.#notice(notice));
    on("error", (error) => this.synced && this.on.notice(describe(error)));
  }

  get me() {
    return this.client.account;
  }

  /** Why the session is over. */
  get ended() {
    return this.messenger.status.getSnapshot().ended;
  }

  /** The unsent messages and changes that a reload would lose. The page never shows these as queued. */
  get unsaved() {
    return this.messenger.unsent.getSnapshot().filter(({ item }) => !this.area.isSaved(item.id));
  }

  /** Whether any message is waiting for the storage or the server. */
  get isSending() {
    const isQueued = this.messenger.unsent.getSnapshot().some(({ item }) => item.state === "sending");
    return this.#queuing > 0 || isQueued || this.unsaved.length > 0;
  }

  /** Keeps `isSending` true until a timeline's call has ended. @param {Promise<string>} queued */
  track(queued) {
    this.#queuing++;
    return queued.finally(() => this.#queuing--);
  }

  /** Whether this is the session of the user's network address. */
  get isAddress() {
    return isNetworkId(this.me);
  }

  /** Whether users have to exchange IDs, because they cannot find people and rooms by name. */
  get needsIds() {
    return !this.directory?.enabled;
  }

  /** The number of unread messages and open requests. */
  get news() {
    return this.conversations.reduce((sum, summary) => {
      const { conversation, contact, invited, muted, unread, markedUnread } = summary;
      const isRequest = contact === "incoming" || invited;
      const mentions = this.unseenMentions(summary).length;
      const count = isRequest ? 1 : Math.max(muted ? 0 : unread, mentions, markedUnread ? 1 : 0);
      return sum + count + this.applicants.of(conversation.room).length;
    }, 0);
  }

  /**
   * Omits the mentions that have been in view. The server lists them while an earlier one holds back the read position.
   * @param {ConversationSummary} summary
   */
  unseenMentions({ conversation, unseenMentions = [] }) {
    return unseenMentions.filter(({ readMid }) => !this.threads.get(keyOf(conversation))?.seen.mentions.has(readMid));
  }

  /** The server's list and the private contacts, with system messages first and the notes to self at the latest last. */
  get conversations() {
    const entries = this.messenger.conversations.getSnapshot();
    const remote = entries.filter(
      ({ conversation: { account }, unlisted }) => !isLocal(account) && !(unlisted && account === this.me),
    );
    const listed = [...remote, ...(this.private?.summaries ?? [])];
    if (this.private) listed.sort(byRecency);
    const hasNotes = listed.some(({ conversation }) => conversation.account === this.me);
    const notes = hasNotes || this.isAddress ? [] : [unlisted({ account: this.me }, { contact: "self" })];
    const system = entries.find(({ conversation }) => conversation.account === SYSTEM);
    return [...(system ? this.#withoutJoinRequests(system) : []), ...listed, ...notes];
  }

  /** Schedules one redraw for any number of changes. */
  changed() {
    if (this.#redrawQueued) return;
    this.#redrawQueued = true;
    inNextTask(() => {
      this.#redrawQueued = false;
      if (this.client.state !== "closed") for (const draw of [this.on.change, ...this.watchers]) draw();
    });
  }

  /** @param {Conversation} conversation */
  summary(conversation) {
    const { account, room } = conversation;
    /** @param {ConversationSummary} each */
    const matches = ({ conversation: each }) =>
      each.account === account && (account !== undefined || each.room === room);
    const known = this.conversations.find(matches) ?? this.hidden?.find(matches);
    if (isPrivate(conversation)) return known ?? unlisted(conversation, { encrypted: true });
    return known ?? unlisted(conversation, account && this.hidden ? { contact: "none" } : {});
  }

  async loadPrivate() {
    const [{ PrivateChats }, contacts] = await Promise.all([
      loaded(import("./encryption/private_chats.js")),
      this.client.privateContacts(),
    ]);
    this.private ??= new PrivateChats(this, contacts);
    return this.private;
  }

  /** Looks for private contacts that another device has added. The next login or visit repeats a failed attempt. */
  async findPrivate() {
    if (this.isAddress || this.client.state !== "online") return;
    try {
      if (this.private) await this.private.contacts.sync();
      else if (await this.client.hasPrivateContacts()) await this.loadPrivate();
    } catch {}
  }

  /** After a failure, the last settings stay until the next call. */
  async loadDirectory() {
    if (this.isAddress) return;
    this.directory = await this.client.directory().catch(() => this.directory);
    if (this.directory?.presence) attempt(loaded(import("./contacts/colleagues.ts")).then(({ watch }) => watch(this)));
    this.changed();
  }

  async loadHidden() {
    const { client } = this;
    const [friends, blocked, rooms] = await Promise.all([client.friends(), client.blocked(), client.rooms()]);
    this.hidden = [
      ...friends.map((account) => unlisted({ account }, { contact: "friend" })),
      ...blocked.map((account) => unlisted({ account }, { contact: "blocked" })),
      ...rooms.map((room) => unlisted({ room }, {})),
    ].filter(({ conversation }) => !this.#listed.has(keyOf(conversation)));
    this.changed();
  }

  /** Returns the name and avatar of a conversation. @param {ConversationSummary} summary */
  subject({ conversation: { account, room = "" }, topic }) {
    if (account === undefined) {
      const { name, picture } = this.people.room(room) ?? {};
      return { id: room, name: (topic ?? name) || t`Room`, symbol: "group", picture };
    }
    if (account === this.me) return { id: account, name: t`Notes to self`, symbol: "bookmark" };
    if (account === SYSTEM) return { id: account, name: t`System`, symbol: "info" };
    return { ...this.people.subject(account), online: this.people.online.has(account) };
  }

  /** @param {ConversationSummary} summary @param {string} text @param {(name: string) => boolean} matchesName */
  isNamed(summary, text, matchesName) {
    return matchesName(this.subject(summary).name) || this.people.hasHandle(summary.conversation.account ?? "", text);
  }

  /** For a private contact, await `loadPrivate` first. @param {Conversation} conversation @returns {Thread} */
  thread(conversation) {
    const known = this.threads.get(keyOf(conversation));
    if (known) return known;
    const timeline = isPrivate(conversation)
      ? this.private?.timeline(contactOf(conversation))
      : this.messenger.timeline(conversation);
    if (!timeline) throw new Error("the private contacts are not loaded");
    const thread = new Thread(this, timeline);
    this.threads.set(keyOf(conversation), thread);
    return thread;
  }

  /** Drops a room's draft and position after this account has left it. @param {string} room */
  discardThread(room) {
    this.threads.get(keyOf({ room }))?.discard();
    this.threads.delete(keyOf({ room }));
  }

  /** Returns a sentence about who is typing, or an empty string. @param {Conversation} conversation */
  typingText(conversation) {
    const [first, ...others] = this.messenger.typing.getSnapshot()[keyOf(conversation)] ?? [];
    if (first === undefined) return "";
    return others.length > 0 ? t`Several people are typing…` : t`${this.people.name(first)} is typing…`;
  }

  /** @param {string} account */
  author(account, backend = false) {
    return account === this.me && !backend ? t`You` : this.people.name(account);
  }

  /** Waits for a change to contacts or rooms, and then for the list that shows it. @template T @param {Promise<T>} change */
  async apply(change) {
    const result = await change;
    // The change has succeeded, so the user must not repeat it. The client retries the sync.
    await this.client.syncConversations().catch(() => {});
    return result;
  }

  /** @param {Conversation} conversation */
  async encrypt(conversation) {
    await this.apply(this.client.encryption.enable(conversation));
    await this.keys.check(conversation);
  }

  /** Updates `keys` in the background. A failure is reported when the user next sends. @param {Conversation} conversation */
  checkKeys(conversation) {
    if (!isLocal(conversation.account)) this.keys.check(conversation).catch(() => {});
    else if (isPrivate(conversation) && !this.keys.status) this.keys.refresh().catch(() => {});
  }

  /** Waits for a change of keys or trust, and loads the messages again that were unreadable. @param {Promise<void>} change */
  async changeKeys(change) {
    await change;
    this.previews.clear();
    this.#decryptPreviews();
    await this.keys.refresh();
    await this.people.loadPrivateNames();
    this.findPrivate();
    for (const { timeline } of this.threads.values()) {
      const { conversation } = timeline;
      this.checkKeys(conversation);
      if (!isLocal(conversation.account)) this.messenger.timeline(conversation).refresh();
    }
  }

  /**
   * Notifies the user of a message or a request, unless its conversation is muted.
   * @param {Pick<Message, "conversation" | "from"> & Partial<Message>} message
   */
  async announce(message) {
    const { conversation, from, mid, extend } = message;
    // Offline messages can arrive before the list, which has the mutes.
    await Promise.all([this.people.load(from), this.synced || this.client.syncConversations().catch(() => {})]);
    const summary = this.summary(conversation);
    if (this.client.state === "closed" || (summary.muted && !mentionsAccount(message, this.me))) return;
    const [sender, text] = [this.author(from, message.backend), excerpt(message)];
    this.on.message(`${sender}: ${text}`);
    const title = conversation.account === undefined ? `${sender} · ${this.subject(summary).name}` : sender;
    // A call has its own alert.
    if (!extend?.["timcluster.ring"]) this.alert({ conversation, mid, title, text });
  }

  async #resync() {
    void this.loadDirectory();
    try {
      await this.client.syncConversations();
      Object.assign(this, { synced: true, syncError: "" });
      this.people.loadPrivateNames().catch(console.warn);
      this.#decryptPreviews();
      this.#refreshHidden();
      if (!this.private) this.findPrivate();
    } catch (error) {
      this.syncError = describe(error);
    }
    this.changed();
  }

  /** After a failure, the placeholders stay until the next login. */
  #decryptPreviews() {
    if (!this.conversations.some(hasPlaceholder)) return;
    import("./encryption/previews.ts").then(({ decryptPreviews }) => decryptPreviews(this)).catch(() => {});
  }

  /** A block or its end does not return a hidden chat to the list, so no sync reports it. @param {Conversation} [changed] */
  #refreshHidden(changed) {
    if (this.hidden && !(changed && this.#listed.has(keyOf(changed)))) this.loadHidden().catch(() => {});
  }

  /** @param {readonly ConversationSummary[]} list */
  #followList(list) {
    const before = this.#listed;
    this.#listed = new Set(list.map(({ conversation }) => keyOf(conversation)));
    const hasLeft = [...this.threads.keys()].some((key) => before.has(key) && !this.#listed.has(key));
    if (hasLeft) this.loadHidden().catch(() => {});
    for (const { conversation, contact } of list) {
      if (contact === "outgoing") this.#asked.add(conversation.account ?? "");
      else if (contact !== "none") this.#asked.delete(conversation.account ?? "");
    }
  }

  /** Reports what has become of the messages that were being sent. */
  #followUnsent() {
    const before = this.#unsent;
    this.#unsent = this.messenger.unsent.getSnapshot();
    if (before === this.#unsent || this.ended) return;
    const unsent = new Map(this.#unsent.map(({ item }) => [item.id, item]));
    for (const { conversation, item } of before.filter(({ item }) => item.state === "sending")) {
      const now = unsent.get(item.id) ?? this.thread(conversation).items.findLast(({ key }) => key === item.key);
      if (now?.excluded?.length) this.on.notice(t`Some members cannot read this message. The room's details show why.`);
      if (now?.state !== "failed") continue;
      if (now.cause?.kind === "encryption") this.checkKeys(conversation);
      // A failed change is listed at the end, which may be far from its message.
      this.on[now.change ? "notice" : "message"](t`Not sent. ${whyFailed(now, conversation)}`);
    }
    this.changed();
  }

  /** The page counts a request to join in its room. @param {ConversationSummary} system @returns {ConversationSummary[]} */
  #withoutJoinRequests(system) {
    const { items } = this.thread(system.conversation);
    const [last, unread] = [items.at(-1), items.filter(({ mid }) => mid > system.readMid).length];
    return last && system.preview
      ? [{ ...system, unread, timestamp: last.timestamp, preview: { ...system.preview, ...last } }]
      : [];
  }

  /** @param {Events["message"]} message */
  #received(message) {
    const { conversation, odType, silent } = message;
    if (this.keys.isOutdatedBy(message)) this.checkKeys(conversation);
    if (!silent && !isOwnMessage(message, this.me) && odType === CHAT_MESSAGE) this.announce(message);
  }

  /** @param {Events["system"]} message */
  #receivedFromSystem(message) {
    const conversation = { account: SYSTEM };
    if (message.odType !== CHAT_MESSAGE) return;
    this.on.notice(t`System: ${excerpt(message)}`);
    this.alert({ conversation, title: t`System`, text: excerpt(message) });
  }

  /** @param {Notice} notice */
  #notice({ type, account, room, text = "" }) {
    if (type === "joinRequest" && room && account) {
      this.applicants.set(room, account, text);
      this.announce({ conversation: { room }, from: account, text: t`1 join request` });
    }
    if (type === "joinRejected") this.on.notice(t`Your request to join a room was declined.`);
    if (type === "removedFromRoom") this.on.notice(t`You were removed from a room.`);
    if (type === "friendRequest" && account) {
      this.announce({ conversation: { account }, from: account, text: t`You have a new friend request.` });
    }
    if (type === "friendRemoved" && account && this.#asked.delete(account)) {
      this.on.notice(t`${this.people.name(account)} declined your friend request.`);
    }
  }
}
