// The loaded threads, and the requests that fill them. No DOM.

import { TimError } from "@timcluster/client";
import { isLocal, keyOf, SYSTEM } from "../conversations/summaries.js";
import { Thread } from "./thread.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation } from "@timcluster/client" */

const PAGE_MESSAGES = 30;
/** The messages before one that is jumped to. */
const CONTEXT_MESSAGES = 15;
/** Larger rooms do not report every join and leave to their members. */
const FOLLOWED_MEMBERS_MAX = 1000;

export class Threads {
  /** @type {Map<string, {conversation: Conversation, thread: Thread}>} */
  #threads = new Map();
  /** Each thread's latest load. @type {WeakMap<Thread, Promise<unknown>>} */
  #loads = new WeakMap();
  #chat;

  /** @param {Chat} chat */
  constructor(chat) {
    this.#chat = chat;
  }

  get all() {
    return [...this.#threads.values()];
  }

  /** @param {Conversation} conversation */
  get(conversation) {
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
    const thread = this.get(conversation);
    /** @param {{before?: number, after?: number, limit?: number}} range */
    const page = async (range) =>
      (await this.#chat.channel(conversation)).historyPage(conversation, { limit: PAGE_MESSAGES, ...range });
    const run = async () => {
      const { oldest: before, last: after, complete } = thread;
      if (conversation.account === SYSTEM) thread.complete = true;
      else if (which === "newest") await thread.loadPage(undefined, page({}));
      else if (which === "older") await (complete || thread.loadPage(before, page({ before })));
      else if (which === "newer") await (after === undefined || thread.loadNewer(page({ after })));
      else {
        const pages = Promise.all([page({ before: which + 1, limit: CONTEXT_MESSAGES }), page({ after: which })]);
        await thread.loadAround(which, pages);
      }
    };
    const load = Promise.resolve(this.#loads.get(thread))
      .then(run, run)
      .catch((error) => {
        // The open view loads again after the `rewind` event.
        if (!(error instanceof TimError && error.reason === "rewind")) throw error;
      })
      .finally(() => this.#chat.changed());
    this.#loads.set(thread, load);
    return load;
  }

  /** Loads what is shown beside the messages. The conversation works without it. @param {Conversation} conversation */
  async loadExtras(conversation) {
    if (isLocal(conversation.account)) return;
    this.loadPins(conversation);
    if (conversation.account !== undefined) return this.#chat.people.refresh(conversation.account);
    this.loadMembers(conversation);
    const receipts = await this.#chat.client.receipts(conversation).catch(() => []);
    for (const [account, mid] of receipts) this.get(conversation).read(account, mid);
    this.#chat.changed();
  }

  /** @param {Conversation} conversation */
  async loadPins(conversation) {
    if (this.#chat.isAddress) return;
    const thread = this.get(conversation);
    const pins = await this.#chat.client.pins(conversation).catch(() => undefined);
    if (!pins) return;
    thread.pins = pins.map(({ mid }) => mid).sort((one, other) => other - one);
    thread.quote(pins);
    this.#chat.changed();
  }

  /** @param {Conversation} conversation */
  async loadMembers(conversation) {
    const { account, room } = conversation;
    if (account !== undefined || (this.#chat.summary(conversation).members ?? 0) > FOLLOWED_MEMBERS_MAX) return;
    const members = await this.#chat.client.members(room).catch(() => undefined);
    if (members) this.loaded(conversation)?.setMembers(members);
    this.#chat.changed();
  }

  /** Returns the message that a reply quotes, and fetches it if it is not loaded. @param {Conversation} conversation @param {number} mid */
  original(conversation, mid) {
    const thread = this.get(conversation);
    if (thread.find(mid) || thread.quoted.has(mid)) return thread.lookUp(mid);
    const { rewinds } = thread;
    thread.quoted.set(mid, null);
    // After a failure, the quote still leads to the message.
    const request = this.#chat
      .channel(conversation)
      .then((channel) => channel.fetchMessage(conversation, mid))
      .catch(() => undefined);
    request.then((message) => {
      if (rewinds !== thread.rewinds) return;
      if (message) thread.quote([message]);
      else thread.quoted.set(mid, undefined);
      this.#chat.changed();
    });
    return null;
  }

  /** Unloads what the server may have lost. The page numbers system and private messages itself. */
  rewound() {
    for (const { conversation, thread } of this.all) if (!isLocal(conversation.account)) thread.rewound();
    this.#chat.unsent.save();
  }

  /** Removes a deleted contact's messages and draft, also from an open view. @param {Conversation} conversation */
  erase(conversation) {
    this.loaded(conversation)?.clear();
    Object.assign(this.loaded(conversation) ?? {}, { items: [], draft: "", complete: true });
    this.#chat.unsent.save();
  }

  /** Unloads a room's messages after this account has left it. @param {string} room */
  unload(room) {
    this.#threads.delete(keyOf({ room }));
    this.#chat.unsent.save();
  }

  /** @param {Conversation} conversation */
  loaded(conversation) {
    return this.#threads.get(keyOf(conversation))?.thread;
  }
}
