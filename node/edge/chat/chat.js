// The state of one login: connects the SDK's events to threads, and user actions to the SDK. No DOM.

import { describe } from "./errors.js";
import { excerpt } from "./format.js";
import { t } from "./i18n.js";
import { Keys } from "./keys.js";
import { People } from "./people.js";
import { conversationId, isNetworkId, mentionsAccount, newMessageId, TimError } from "./sdk/index.js";
import { joinRequests, savedWork } from "./storage.js";
import { CHAT_MESSAGE, Thread } from "./thread.js";

/** @import { Client, Conversation, ConversationSummary, Events, Notice } from "./sdk/index.js" */
/** @import { Slot, Work } from "./storage.js" */
/** @import { Item } from "./thread.js" */

/** Messages from administrators. No account ID contains `|`. */
export const SYSTEM = "|system";
const PAGE_MESSAGES = 30;
/** The messages before one that is jumped to. */
const CONTEXT_MESSAGES = 15;
/** Larger rooms do not report every join and leave to their members. */
const FOLLOWED_MEMBERS_MAX = 1000;
const SAVED_UNSENT_MAX = 100;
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
    announcement: false,
    invited: false,
  };
  const counts = { timestamp: 0, unread: 0, mentions: 0, readMid: 0, peerReadMid: 0, clearedMid: 0 };
  return { key: "", conversation, ...counts, ...flags, ...fields };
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
  /** Called after `on.change`. @type {Set<() => void>} */
  watchers = new Set();
  /** The friends and rooms that the list omits. Undefined until they are needed. @type {ConversationSummary[] | undefined} */
  hidden;
  /** The keys of the last list. @type {Set<string>} */
  #listed = new Set();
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
  /** Each thread's latest load. @type {WeakMap<Thread, Promise<unknown>>} */
  #loads = new WeakMap();
  /** @type {Slot<Work> | undefined} */
  #saved;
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
    on("conversations", (list) => {
      this.#dropCleared(list);
      if (this.syncError) this.#resync();
      else this.#updateFriends();
    });
    on("growing", ({ conversation, from, id, text, hasGap }) => {
      this.thread(conversation).grow(from, id, hasGap ? `…${text}` : text);
      this.#setTyping(conversation, from, false);
    });
    on("discarded", ({ conversation, from, id }) => this.#loaded(conversation)?.stopGrowing(from, id));
    on("pins", ({ conversation }) => this.#loaded(conversation) && this.loadPins(conversation));
    on(
      "changed",
      ({ conversation }) => conversation && this.#loaded(conversation)?.members && this.loadMembers(conversation),
    );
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
    return this.conversations.reduce((sum, { conversation, contact, invited, muted, unread, mentions }) => {
      const count = contact === "incoming" || invited ? 1 : muted ? mentions : unread;
      return sum + count + this.applicants(conversation.room).length;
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

  get isUploading() {
    const isUpload = (/** @type {Item} */ { state, upload }) => state === "sending" && upload;
    return [...this.#threads.values()].some(({ thread }) => thread.items.some(isUpload));
  }

  /** Restores the status, drafts and unsent texts, and saves them from now on. */
  restore() {
    this.#saved = savedWork(this.me);
    const { status = "", threads = [] } = this.#saved.get() ?? {};
    if (status) this.people.setStatus(status);
    for (const { conversation, draft, unsent } of threads) {
      const thread = Object.assign(this.thread(conversation), { draft });
      // Sending it unasked could be days too late.
      const failure = { state: "failed", note: t`The page was closed before the server confirmed it.` };
      for (const content of unsent) Object.assign(thread.addUnsent({ ...content, from: this.me }), failure);
    }
  }

  /** A closed client saves nothing, because another tab may have taken over. */
  save() {
    if (this.client.state === "closed") return;
    const threads = [...this.#threads.values()].flatMap(({ conversation, thread: { draft, items } }) => {
      const unsent = items
        .filter(({ state, upload }) => (state === "sending" || state === "failed") && !upload)
        .slice(-SAVED_UNSENT_MAX)
        .map(({ id, text, replyTo, mentions }) => ({ id, text, replyTo, mentions }));
      return draft || unsent.length > 0 ? { conversation, draft, unsent } : [];
    });
    const { status } = this.people;
    this.#saved?.set(status || threads.length > 0 ? { status, threads } : undefined);
  }

  /** Deletes what `save` has stored. */
  forget() {
    this.#saved?.set(undefined);
    this.#saved = undefined;
  }

  /** Returns the text that is waiting to be sent, for the list. @param {Conversation} conversation */
  unfinished(conversation) {
    const thread = this.#loaded(conversation);
    const failed = thread?.items.findLast(({ state }) => state === "failed");
    const draft = { text: thread?.draft.trim() };
    if (draft.text) return t`Draft: ${excerpt(draft)}`;
    return failed ? t`Not sent: ${failed.upload?.file.name ?? excerpt(failed)}` : "";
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
    return known ?? unlisted(conversation, account && this.hidden ? { contact: "none" } : {});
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

  /** @param {string} account */
  author(account) {
    return account === this.me ? t`You` : account === SYSTEM ? t`System` : this.people.name(account);
  }

  /** Returns a sentence about who is typing, or an empty string. @param {Conversation} conversation */
  typing(conversation) {
    const [first, ...others] = this.#typing.get(keyOf(conversation))?.keys() ?? [];
    if (first === undefined) return "";
    return others.length > 0 ? t`Several people are typing…` : t`${this.people.name(first)} is typing…`;
  }

  /** @param {Conversation} conversation */
  thread(conversation) {
    const entry = this.#threads.get(keyOf(conversation)) ?? { conversation, thread: new Thread() };
    this.#threads.set(keyOf(conversation), entry);
    return entry.thread;
  }

  /**
   * Loads the newest page, a page next to the loaded messages, or the pages around a `mid`. A thread's loads run in turn.
   * @param {Conversation} conversation
   * @param {"newest" | "older" | "newer" | number} which
   */
  load(conversation, which) {
    const thread = this.thread(conversation);
    /** @param {{before?: number, after?: number, limit?: number}} range */
    const page = (range) => this.client.historyPage(conversation, { limit: PAGE_MESSAGES, ...range });
    const run = async () => {
      const { oldest: before, last: after, complete } = thread;
      if (conversation.account === SYSTEM) thread.complete = true;
      else if (which === "newest") await thread.load(undefined, page({}));
      else if (which === "older") await (complete || thread.load(before, page({ before })));
      else if (which === "newer") await (after === undefined || thread.loadNewer(page({ after })));
      else {
        const pages = Promise.all([page({ before: which + 1, limit: CONTEXT_MESSAGES }), page({ after: which })]);
        await thread.loadAround(which, pages);
      }
    };
    const load = Promise.resolve(this.#loads.get(thread))
      .then(run, run)
      .finally(() => this.changed());
    this.#loads.set(thread, load);
    return load;
  }

  /** Loads what is shown beside the messages. The conversation works without it. @param {Conversation} conversation */
  async loadExtras(conversation) {
    if (conversation.account === SYSTEM) return;
    this.loadPins(conversation);
    if (conversation.account !== undefined) return this.people.refresh(conversation.account);
    this.loadMembers(conversation);
    const receipts = await this.client.receipts(conversation).catch(() => []);
    for (const [account, mid] of receipts) this.thread(conversation).read(account, mid);
    this.changed();
  }

  /** @param {Conversation} conversation */
  async loadPins(conversation) {
    if (this.isAddress) return;
    const thread = this.thread(conversation);
    const pins = await this.client.pins(conversation).catch(() => undefined);
    if (!pins) return;
    thread.pins = pins.map(({ mid }) => mid).sort((one, other) => other - one);
    thread.quote(pins);
    this.changed();
  }

  /** @param {Conversation} conversation */
  async loadMembers(conversation) {
    const { account, room } = conversation;
    if (account !== undefined || (this.summary(conversation).members ?? 0) > FOLLOWED_MEMBERS_MAX) return;
    const members = await this.client.members(room).catch(() => undefined);
    if (members) this.#loaded(conversation)?.setMembers(members);
    this.changed();
  }

  /** Returns the message that a reply quotes, and fetches it if it is not loaded. @param {Conversation} conversation @param {number} mid */
  original(conversation, mid) {
    const thread = this.thread(conversation);
    if (thread.find(mid) || thread.quoted.has(mid)) return thread.lookUp(mid);
    thread.quoted.set(mid, null);
    // After a failure, the quote still leads to the message.
    const request = this.client.fetchMessage(conversation, mid).catch(() => undefined);
    request.then((message) => {
      if (message) thread.quote([message]);
      else thread.quoted.set(mid, undefined);
      this.changed();
    });
    return null;
  }

  /**
   * Shows the message at once. The thread records whether it was stored.
   * @param {Conversation} conversation
   * @param {Pick<Item, "text" | "replyTo" | "mentions"> & {file?: File}} content
   */
  send(conversation, { file, ...content }) {
    const upload = file && { file, percent: 0, abort: new AbortController() };
    return this.#submit(conversation, { ...content, id: newMessageId(), upload });
  }

  /**
   * Sends a failed message again. It keeps its ID and its uploaded file, because the server may have stored it.
   * @param {Conversation} conversation
   * @param {Item} item
   */
  async retry(conversation, item) {
    const { id, text, replyTo, mentions, upload, state } = item;
    if (state !== "failed") return;
    this.thread(conversation).discard(item);
    await this.#submit(conversation, { id, text, replyTo, mentions, upload });
  }

  /**
   * @param {Conversation} conversation
   * @param {Pick<Item, "id" | "text" | "replyTo" | "mentions" | "upload">} content
   */
  async #submit(conversation, content) {
    const { id, upload, ...fields } = content;
    const thread = this.thread(conversation);
    const item = thread.addUnsent({ ...content, from: this.me });
    this.save();
    this.changed();
    try {
      if (upload) upload.attachment ??= await this.#upload(conversation, upload);
      const echo = await this.client.send(conversation, { ...fields, attachment: upload?.attachment }, { id });
      thread.stored(item, echo);
      if (echo.excluded?.length) this.on.notice(t`Some members cannot read this message. The room's details show why.`);
    } catch (error) {
      if (error instanceof TimError && error.kind === "encryption") this.checkKeys(conversation);
      // The upload may have expired, or predate the conversation's encryption.
      if (upload && error instanceof TimError && (error.kind === "rejected" || error.reason === "plainAttachment")) {
        upload.attachment = undefined;
      }
      const note = describe(error, conversation.account === undefined ? "room" : "direct");
      if (upload?.abort.signal.aborted) thread.discard(item);
      else thread.failed(item, note);
      if (item.state === "failed" && this.client.state !== "closed") this.on.message(t`Not sent. ${note}`);
    }
    this.save();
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

  /** @param {Conversation} conversation @param {number} mid @param {boolean} pinned */
  async pin(conversation, mid, pinned) {
    await this.client.pinMessage(conversation, mid, pinned);
    await this.loadPins(conversation);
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
    this.save();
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

  /** A conversation that leaves the list may have been cleared too. @param {readonly ConversationSummary[]} list */
  #dropCleared(list) {
    const before = this.#listed;
    this.#listed = new Set(list.map(({ conversation }) => keyOf(conversation)));
    for (const { conversation, clearedMid } of list) this.#loaded(conversation)?.clearUpTo(clearedMid);
    for (const [key, { conversation, thread }] of this.#threads) {
      if (!before.has(key) || this.#listed.has(key)) continue;
      thread.clear();
      Object.assign(thread, { members: undefined, pins: [] });
      if (conversation.account === undefined) continue;
      Promise.all([this.load(conversation, "newest"), this.loadHidden()]).catch(() => {});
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
    this.#loaded(conversation)?.add(message);
    this.#setTyping(conversation, from, false);
    if (this.keys.isOutdatedBy(message)) this.checkKeys(conversation);
    if (from === this.me || odType !== CHAT_MESSAGE) return;
    if (this.summary(conversation).muted && !mentionsAccount(message, this.me)) return;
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
    this.on.notice(t`System: ${excerpt(message)}`);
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
    if (type === "joinRejected") this.on.notice(t`Your request to join a room was declined.`);
    if (type === "removedFromRoom") this.on.notice(t`You were removed from a room.`);
    if (type === "friendRequest") this.on.message(t`You have a new friend request.`);
    if (type === "friendRemoved" && account && this.#asked.delete(account)) {
      this.on.notice(t`${this.people.name(account)} declined your friend request.`);
    }
  }
}
