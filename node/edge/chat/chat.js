// The state of one login: connects the SDK's events to threads, and user actions to the SDK. No DOM.

import { describe } from "./errors.js";
import { excerpt } from "./format.js";
import { Keys } from "./keys.js";
import { People } from "./people.js";
import { conversationId, isNetworkId, newMessageId, TimError } from "./sdk/index.js";
import { joinRequests } from "./storage.js";
import { CHAT_MESSAGE, Thread } from "./thread.js";

/** @import { Client, Conversation, ConversationSummary, Events, Notice } from "./sdk/index.js" */
/** @import { Item } from "./thread.js" */

/** Messages from administrators. No account ID contains `|`. */
export const SYSTEM = "|system";
const PAGE_MESSAGES = 30;
const TYPING_MS = 5000;
const JOIN_REQUESTS_MAX = 200;

/** A private message to a room's member belongs to the direct conversation. @param {Conversation} conversation */
export const keyOf = (conversation) =>
  conversationId(conversation.account === undefined ? conversation : { account: conversation.account });

/**
 * Returns the summary of a conversation that the server does not list.
 * @param {Conversation} conversation
 * @param {Partial<ConversationSummary>} fields
 * @returns {ConversationSummary}
 */
function unlisted(conversation, fields) {
  const flags = {
    pinned: false,
    muted: false,
    moderator: false,
    closed: false,
    historyHidden: false,
    encrypted: false,
  };
  return { key: "", conversation, timestamp: 0, unread: 0, readMid: 0, peerReadMid: 0, ...flags, ...fields };
}

export class Chat {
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
  /** @type {Map<string, {conversation: Conversation, thread: Thread}>} */
  #threads = new Map();
  /** Timers by conversation and account. @type {Map<string, Map<string, number>>} */
  #typing = new Map();
  /** @type {ConversationSummary | undefined} */
  #system;
  /** @type {[room: string, account: string, text: string][] | undefined} */
  #joinRequests;
  /** Accounts with this one's open friend request. A sync can end it before the notice arrives. @type {Set<string>} */
  #asked = new Set();
  #redrawQueued = false;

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
    on("conversations", () => (this.syncError ? this.#resync() : this.#updateFriends()));
    on("message", (message) => this.#received(message));
    on("system", (message) => this.#receivedFromSystem(message));
    on("edited", (edit) => this.#loaded(edit.conversation)?.edit(edit));
    on("reaction", (change) => this.#reacted(change));
    on("revoked", ({ conversation, mid }) => this.#loaded(conversation)?.erase(mid));
    on("burned", ({ conversation, mid }) => this.#loaded(conversation)?.erase(mid));
    on("read", ({ conversation, account, mid }) => this.#loaded(conversation)?.read(account, mid));
    on("typing", ({ conversation, account }) => this.#setTyping(conversation, account, true));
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
    return this.conversations.reduce((sum, { conversation, contact, muted, unread }) => {
      return sum + (contact === "incoming" ? 1 : muted ? 0 : unread) + this.applicants(conversation.room).length;
    }, 0);
  }

  /** The server's list, with system messages first and the notes to self at the latest last. */
  get conversations() {
    const listed = this.client.conversations;
    const hasNotes = listed.some(({ conversation }) => conversation.account === this.me);
    const notes = hasNotes || this.isAddress ? [] : [unlisted({ account: this.me }, { contact: "self" })];
    return [...(this.#system ? [this.#system] : []), ...listed, ...notes];
  }

  /** Whether any message exists only in this page. */
  get hasUnsent() {
    return [...this.#threads.values()].some(({ thread }) => thread.items.some(({ state }) => state === "sending"));
  }

  /** Schedules one redraw for any number of changes. */
  changed() {
    if (this.#redrawQueued) return;
    this.#redrawQueued = true;
    queueMicrotask(() => {
      this.#redrawQueued = false;
      if (this.client.state !== "closed") this.on.change();
    });
  }

  /** @param {Conversation} conversation */
  summary(conversation) {
    const { account, room } = conversation;
    /** @param {ConversationSummary} each */
    const matches = ({ conversation: each }) =>
      each.account === account && (account !== undefined || each.room === room);
    return this.conversations.find(matches) ?? unlisted(conversation, account ? { contact: "none" } : {});
  }

  /** Returns the name and avatar of a conversation. @param {ConversationSummary} summary */
  subject({ conversation: { account, room = "" }, topic }) {
    if (account === undefined) return { id: room, name: topic || "Room", symbol: "group" };
    if (account === this.me) return { id: account, name: "Notes to self", symbol: "bookmark" };
    if (account === SYSTEM) return { id: account, name: "System", symbol: "info" };
    return { id: account, name: this.people.name(account), online: this.people.online.has(account) };
  }

  /** @param {string} account */
  author(account) {
    return account === this.me ? "You" : account === SYSTEM ? "System" : this.people.name(account);
  }

  /** Returns a sentence about who is typing, or an empty string. @param {Conversation} conversation */
  typing(conversation) {
    const [first, ...others] = this.#typing.get(keyOf(conversation))?.keys() ?? [];
    if (first === undefined) return "";
    return others.length > 0 ? "Several people are typing…" : `${this.people.name(first)} is typing…`;
  }

  /** @param {Conversation} conversation */
  thread(conversation) {
    const entry = this.#threads.get(keyOf(conversation)) ?? { conversation, thread: new Thread() };
    this.#threads.set(keyOf(conversation), entry);
    return entry.thread;
  }

  /**
   * Loads the newest page, or the one before the loaded messages.
   * @param {Conversation} conversation
   * @param {"newest" | "older"} which
   */
  async load(conversation, which) {
    const thread = this.thread(conversation);
    if (conversation.account === SYSTEM) thread.complete = true;
    if (thread.loading || conversation.account === SYSTEM || (which === "older" && thread.complete)) return;
    const before = which === "older" ? thread.oldest : undefined;
    try {
      await thread.load(before, this.client.historyPage(conversation, { before, limit: PAGE_MESSAGES }));
    } finally {
      this.changed();
    }
    if (before !== undefined || conversation.account !== undefined) return;
    for (const [account, mid] of await this.client.receipts(conversation)) thread.read(account, mid);
    this.changed();
  }

  /**
   * Shows the message at once. The thread records whether it was stored.
   * @param {Conversation} conversation
   * @param {{text?: string, replyTo?: number, file?: File}} content
   */
  send(conversation, { text, replyTo, file }) {
    const upload = file && { file, percent: 0, abort: new AbortController() };
    return this.#submit(conversation, { id: newMessageId(), text, replyTo, upload });
  }

  /**
   * Sends a failed message again. It keeps its ID and its uploaded file, because the server may have stored it.
   * @param {Conversation} conversation
   * @param {Item} item
   */
  async retry(conversation, item) {
    const { id, text, replyTo, upload, state } = item;
    if (state !== "failed") return;
    this.thread(conversation).discard(item);
    await this.#submit(conversation, { id, text, replyTo, upload });
  }

  /**
   * @param {Conversation} conversation
   * @param {Pick<Item, "id" | "text" | "replyTo" | "upload">} content
   */
  async #submit(conversation, content) {
    const { id, text, replyTo, upload } = content;
    const thread = this.thread(conversation);
    const item = thread.addUnsent({ ...content, from: this.me });
    this.changed();
    try {
      if (upload) upload.attachment ??= await this.#upload(conversation, upload);
      const echo = await this.client.send(conversation, { text, replyTo, attachment: upload?.attachment }, { id });
      thread.stored(item, echo);
      if (echo.excluded?.length) this.on.notice("Some members cannot read this message. The room's details show why.");
    } catch (error) {
      if (error instanceof TimError && error.kind === "encryption") this.checkKeys(conversation);
      // The upload may have expired, or predate the conversation's encryption.
      if (upload && error instanceof TimError && (error.kind === "rejected" || error.reason === "plainAttachment")) {
        upload.attachment = undefined;
      }
      const note = describe(error, conversation.account === undefined ? "room" : "direct");
      if (upload?.abort.signal.aborted) thread.discard(item);
      else thread.failed(item, note);
      if (item.state === "failed" && this.client.state !== "closed") this.on.message(`Not sent. ${note}`);
    }
    this.changed();
  }

  /**
   * @param {Conversation} conversation
   * @param {number} mid
   * @param {string} text
   */
  async edit(conversation, mid, text) {
    this.thread(conversation).edit(await this.client.edit(conversation, mid, { text }));
    this.changed();
  }

  /**
   * @param {Conversation} conversation
   * @param {number} mid
   * @param {string} text
   */
  async react(conversation, mid, text) {
    this.#reacted(await this.client.react(conversation, mid, text));
    this.changed();
  }

  /**
   * Deletes a message for everyone. The protocol calls deleting a received direct message burning.
   * @param {Conversation} conversation
   * @param {Item} item
   */
  async erase(conversation, { mid, from }) {
    if (from === this.me || conversation.account === undefined) await this.client.revoke(conversation, mid);
    else await this.client.burn(conversation, mid);
    this.thread(conversation).erase(mid);
    this.changed();
  }

  /**
   * @param {Conversation} conversation
   * @param {number} mid
   */
  async markRead(conversation, mid) {
    if (conversation.account !== SYSTEM) await this.client.markRead(conversation, mid);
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
    if (conversation.account !== SYSTEM) this.keys.check(conversation).catch(() => {});
  }

  /** Waits for a change of keys or trust, and loads the messages again that were unreadable. @param {Promise<void>} change */
  async changeKeys(change) {
    await change;
    await this.keys.refresh();
    await this.people.loadPrivateNames();
    for (const { conversation, thread } of this.#threads.values()) {
      this.checkKeys(conversation);
      if (!thread.items.some(({ unreadable }) => unreadable)) continue;
      thread.clear();
      this.load(conversation, "newest").catch((error) => this.on.notice(describe(error)));
    }
  }

  /** Returns the newest message if it is loaded, and therefore decrypted. @param {ConversationSummary} summary */
  decryptedPreview({ conversation, preview }) {
    return preview && this.#loaded(conversation)?.find(preview.mid);
  }

  /** @param {string | undefined} room */
  applicants(room) {
    this.#joinRequests ??= joinRequests(this.me).get() ?? [];
    return this.#joinRequests.filter(([of]) => of === room).map(([, account, text]) => ({ account, text }));
  }

  /**
   * Records a join request, or removes it if `text` is undefined.
   * @param {string} room
   * @param {string} account
   * @param {string} [text]
   */
  setApplicant(room, account, text) {
    const stored = joinRequests(this.me);
    const requests = (this.#joinRequests ?? stored.get() ?? []).filter(([of, by]) => of !== room || by !== account);
    if (text !== undefined) requests.push([room, account, text.slice(0, 200)]);
    this.#joinRequests = requests.slice(-JOIN_REQUESTS_MAX);
    stored.set(requests.length > 0 ? this.#joinRequests : undefined);
    this.changed();
  }

  /** Unloads a room's messages after this account has left it. @param {string} room */
  unload(room) {
    this.#threads.delete(keyOf({ room }));
  }

  /**
   * @param {Conversation} conversation
   * @param {NonNullable<Item["upload"]>} upload
   */
  #upload(conversation, upload) {
    return this.client.upload(conversation, upload.file, {
      signal: upload.abort.signal,
      onProgress: (sent, total) => {
        upload.percent = total > 0 ? Math.floor((100 * sent) / total) : 100;
        this.changed();
      },
    });
  }

  /** @param {Conversation} conversation */
  #loaded(conversation) {
    return this.#threads.get(keyOf(conversation))?.thread;
  }

  async #resync() {
    try {
      await this.client.syncConversations();
      this.#updateFriends();
      Object.assign(this, { synced: true, syncError: "" });
      this.people.loadPrivateNames().catch(console.warn);
    } catch (error) {
      this.syncError = describe(error);
    }
    this.changed();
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
    this.#loaded(conversation)?.add(message);
    this.#setTyping(conversation, from, false);
    if (this.keys.isOutdatedBy(message)) this.checkKeys(conversation);
    if (from === this.me || odType !== CHAT_MESSAGE || this.summary(conversation).muted) return;
    this.on.message(`${this.author(from)}: ${excerpt(message)}`);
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
    this.on.notice(`System: ${excerpt(message)}`);
  }

  /** @param {Events["reaction"]} change */
  #reacted({ conversation, mid, account, text, timestamp }) {
    this.#loaded(conversation)?.react(mid, account, text, timestamp);
  }

  /**
   * @param {Conversation} conversation
   * @param {string} account
   * @param {boolean} isTyping
   */
  #setTyping(conversation, account, isTyping) {
    const key = keyOf(conversation);
    const timers = this.#typing.get(key) ?? new Map();
    clearTimeout(timers.get(account));
    timers.delete(account);
    const stop = () => this.#setTyping(conversation, account, false);
    if (isTyping && account !== this.me) timers.set(account, setTimeout(stop, TYPING_MS));
    if (timers.size > 0) this.#typing.set(key, timers);
    else this.#typing.delete(key);
    this.changed();
  }

  /** @param {Notice} notice */
  #notice({ type, account, room, text = "" }) {
    if (type === "joinRequest" && room && account) this.setApplicant(room, account, text);
    if (type === "joinRejected") this.on.notice("Your request to join a room was declined.");
    if (type === "removedFromRoom") this.on.notice("You were removed from a room.");
    if (type === "friendRequest") this.on.message("You have a new friend request.");
    if (type === "friendRemoved" && account && this.#asked.delete(account)) {
      this.on.notice(`${this.people.name(account)} declined your friend request.`);
    }
  }
}
