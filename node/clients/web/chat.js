// The state of one login: connects the SDK's events to threads, and user actions to the SDK. No DOM.

import { Applicants } from "./contacts/applicants.js";
import { attempt, describe } from "./shared/errors.js";
import { excerpt } from "./shared/format.js";
import { t } from "./shared/i18n.js";
import { redraws } from "./shared/late.js";
import { Keys } from "./encryption/keys.js";
import { calls, loaded } from "./on_demand.js";
import { People } from "./contacts/people.js";
import { isNetworkId, mentionsAccount } from "@timcluster/client";
import { isLocal, isPrivate, keyOf, SYSTEM, unlisted } from "./conversations/summaries.js";
import { CHAT_MESSAGE } from "./thread/thread.js";
import { Threads } from "./thread/threads.js";
import { Typing } from "./thread/typing.js";
import { Unsent } from "./thread/unsent.js";

/** @import { PrivateChats } from "./encryption/private_chats.js" */
/** @import { Client, Conversation, ConversationSummary, Events, Message, Notice } from "@timcluster/client" */
/** @import { Item } from "./thread/thread.js" */

/** A stream can have 100 pieces a second, and an account 100 streams. */
const GROWING_REDRAW_MS = 100;

export class Chat {
  threads = new Threads(this);
  unsent = new Unsent(this);
  typing = new Typing(this);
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
  /** Whether a call is ringing or in progress. */
  inCall = false;
  /** The keys of the last list. @type {Set<string>} */
  #listed = new Set();
  /** @type {ConversationSummary | undefined} */
  #system;
  /** Accounts with this one's open friend request. A sync can end it before the notice arrives. @type {Set<string>} */
  #asked = new Set();
  #redrawQueued = false;
  #growingTimer = 0;

  /** @param {Client} client It has `sync` set, and is not connected yet. */
  constructor(client) {
    this.client = client;
    this.people = new People(client, () => this.changed());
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
      this.threads.rewound();
      this.people.refreshAll();
      this.#resync();
    });
    on("conversations", (list) => {
      this.#dropCleared(list);
      if (this.syncError) this.#resync();
      else this.#updateFriends();
    });
    client.on("growing", (message) => this.#grew(message));
    on("discarded", ({ conversation, from, id }) => this.threads.loaded(conversation)?.stopGrowing(from, id));
    on("pins", ({ conversation }) => this.threads.loaded(conversation) && this.threads.loadPins(conversation));
    on(
      "changed",
      ({ conversation }) =>
        conversation && this.threads.loaded(conversation)?.members && this.threads.loadMembers(conversation),
    );
    on("changed", ({ conversation }) => this.#refreshHidden(conversation));
    on("message", (message) => this.#received(message));
    // Later deliveries wait until the code has loaded, so it misses none of the call's signals.
    client.on(
      "message",
      (one) => one.extend?.["timcluster.ring"] && attempt(calls(this).then((it) => it.receive(one))),
    );
    on("system", (message) => this.#receivedFromSystem(message));
    on("edited", (edit) => this.threads.loaded(edit.conversation)?.edit(edit));
    on("reaction", (change) => this.#reacted(change));
    on("revoked", ({ conversation, mid }) => this.threads.loaded(conversation)?.erase(mid));
    on("burned", ({ conversation, mid }) => this.threads.loaded(conversation)?.erase(mid));
    on("read", ({ conversation, account, mid }) => this.threads.loaded(conversation)?.read(account, mid));
    on("typing", ({ conversation, account }) => this.typing.set(conversation, account, true));
    on("notice", (notice) => this.#notice(notice));
    on("error", (error) => this.synced && this.on.notice(describe(error)));
  }

  get me() {
    return this.client.account;
  }

  /** Whether this is the session of the user's network address. */
  get isAddress() {
    return isNetworkId(this.me);
  }

  /** The number of unread messages and open requests. */
  get news() {
    return this.conversations.reduce((sum, { conversation, contact, invited, muted, unread, mentions }) => {
      const count = contact === "incoming" || invited ? 1 : muted ? mentions : unread;
      return sum + count + this.applicants.of(conversation.room).length;
    }, 0);
  }

  /** The server's list and the private contacts, with system messages first and the notes to self at the latest last. */
  get conversations() {
    const listed = [...this.client.conversations, ...(this.private?.summaries ?? [])];
    if (this.private) listed.sort((one, other) => +other.pinned - +one.pinned || other.timestamp - one.timestamp);
    const hasNotes = listed.some(({ conversation }) => conversation.account === this.me);
    const notes = hasNotes || this.isAddress ? [] : [unlisted({ account: this.me }, { contact: "self" })];
    return [...(this.#system ? [this.#system] : []), ...listed, ...notes];
  }

  /** Schedules one redraw for any number of changes. */
  changed() {
    if (this.#redrawQueued) return;
    this.#redrawQueued = true;
    queueMicrotask(() => {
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

  /** Returns the object that carries the conversation's messages. @param {Conversation} conversation */
  async channel(conversation) {
    return isPrivate(conversation) ? (this.private ?? this.loadPrivate()) : this.client;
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

  /** @param {Conversation} conversation */
  thread(conversation) {
    return this.threads.get(conversation);
  }

  /** @param {string} account */
  author(account) {
    return account === this.me ? t`You` : account === SYSTEM ? t`System` : this.people.name(account);
  }

  /**
   * An edit replaces `data` and `extend` too, so it repeats them.
   * @param {Conversation} conversation
   * @param {Item} item
   * @param {string} text
   */
  async edit(conversation, { mid, data, extend }, text) {
    const channel = await this.channel(conversation);
    this.thread(conversation).edit(await channel.edit(conversation, mid, { text, data, extend }));
    this.changed();
  }

  /**
   * @param {Conversation} conversation
   * @param {number} mid
   * @param {string} text
   */
  async react(conversation, mid, text) {
    const channel = await this.channel(conversation);
    this.#reacted(await channel.react(conversation, mid, text));
    this.changed();
  }

  /** @param {Conversation} conversation @param {number} mid @param {boolean} pinned */
  async pin(conversation, mid, pinned) {
    await this.client.pinMessage(conversation, mid, pinned);
    await this.threads.loadPins(conversation);
  }

  /**
   * Deletes a message for everyone. The protocol calls deleting a received direct message burning.
   * @param {Conversation} conversation
   * @param {Item} item
   */
  async erase(conversation, { mid, from }) {
    const channel = await this.channel(conversation);
    if (from === this.me || conversation.account === undefined) await channel.revoke(conversation, mid);
    else await this.client.burn(conversation, mid);
    this.thread(conversation).erase(mid);
    this.changed();
  }

  /**
   * @param {Conversation} conversation
   * @param {number} mid
   */
  async markRead(conversation, mid) {
    if (conversation.account !== SYSTEM) await (await this.channel(conversation)).markRead(conversation, mid);
    else if (this.#system) this.#system = { ...this.#system, unread: 0, readMid: mid };
    this.changed();
  }

  /** Waits for a change to contacts or rooms, and then for the list that shows it. @template T @param {Promise<T>} change */
  async apply(change) {
    const result = await change;
    await this.client.syncConversations();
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
    await this.keys.refresh();
    await this.people.loadPrivateNames();
    this.findPrivate();
    for (const { conversation, thread } of this.threads.all) {
      this.checkKeys(conversation);
      if (!thread.items.some(({ unreadable }) => unreadable)) continue;
      thread.clear();
      this.threads.load(conversation, "newest").catch((error) => this.on.notice(describe(error)));
    }
  }

  /** Returns the newest message if it is loaded, and therefore decrypted. @param {ConversationSummary} summary */
  decryptedPreview({ conversation, preview }) {
    if (isPrivate(conversation)) return preview;
    return preview && this.threads.loaded(conversation)?.find(preview.mid);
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
    const [sender, text] = [this.author(from), excerpt(message)];
    this.on.message(`${sender}: ${text}`);
    const title = conversation.account === undefined ? `${sender} · ${this.subject(summary).name}` : sender;
    // A call has its own alert.
    if (!extend?.["timcluster.ring"]) this.alert({ conversation, mid, title, text });
  }

  async #resync() {
    try {
      await this.client.syncConversations();
      this.#updateFriends();
      Object.assign(this, { synced: true, syncError: "" });
      this.people.loadPrivateNames().catch(console.warn);
      this.#refreshHidden();
      if (!this.private) this.findPrivate();
    } catch (error) {
      this.syncError = describe(error);
    }
    this.changed();
  }

  /** A block or its end does not return a hidden chat to the list, so no sync reports it. @param {Conversation} [changed] */
  #refreshHidden(changed) {
    if (this.hidden && !(changed && this.#listed.has(keyOf(changed)))) this.loadHidden().catch(() => {});
  }

  /** A conversation that leaves the list may have been cleared too. @param {readonly ConversationSummary[]} list */
  #dropCleared(list) {
    const before = this.#listed;
    this.#listed = new Set(list.map(({ conversation }) => keyOf(conversation)));
    for (const { conversation, clearedMid } of list) this.threads.loaded(conversation)?.clearUpTo(clearedMid);
    for (const { conversation, thread } of this.threads.all) {
      const key = keyOf(conversation);
      if (!before.has(key) || this.#listed.has(key)) continue;
      thread.clear();
      Object.assign(thread, { members: undefined, pins: [] });
      if (conversation.account === undefined) continue;
      Promise.all([this.threads.load(conversation, "newest"), this.loadHidden()]).catch(() => {});
    }
  }

  #updateFriends() {
    for (const { conversation, contact } of this.client.conversations) {
      if (contact === "outgoing") this.#asked.add(conversation.account ?? "");
      else if (contact !== "none") this.#asked.delete(conversation.account ?? "");
    }
    const friends = this.client.conversations.filter(({ contact }) => contact === "friend");
    this.people.setFriends(
      friends.flatMap(({ conversation }) => conversation.account ?? []),
      this.synced,
    );
  }

  /** @param {Events["message"]} message */
  #received(message) {
    const { conversation, from, odType } = message;
    this.threads.loaded(conversation)?.add(message);
    this.typing.set(conversation, from, false);
    if (this.keys.isOutdatedBy(message)) this.checkKeys(conversation);
    if (from !== this.me && odType === CHAT_MESSAGE) this.announce(message);
  }

  /** @param {Events["growing"]} message */
  #grew({ conversation, from, id, text, hasGap }) {
    this.thread(conversation).grow(from, id, hasGap ? `…${text}` : text);
    this.typing.set(conversation, from, false);
    this.#growingTimer ||= setTimeout(() => {
      this.#growingTimer = 0;
      this.changed();
    }, GROWING_REDRAW_MS);
  }

  /** @param {Events["system"]} message */
  #receivedFromSystem(message) {
    const conversation = { account: SYSTEM };
    if (message.odType !== CHAT_MESSAGE) return;
    // They have no history, so the order of arrival is the only one.
    const preview = { ...message, conversation, from: SYSTEM, mid: this.thread(conversation).newest + 1 };
    const unread = (this.#system?.unread ?? 0) + 1;
    this.thread(conversation).add(preview);
    this.#system = unlisted(conversation, { preview, unread, timestamp: message.timestamp });
    this.on.notice(t`System: ${excerpt(message)}`);
    this.alert({ conversation, title: t`System`, text: excerpt(message) });
  }

  /** @param {Events["reaction"]} change */
  #reacted(change) {
    this.threads.loaded(change.conversation)?.react(change);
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
