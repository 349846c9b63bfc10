// Presents a private contact's messages as a timeline. No DOM.
//
// The app layer stores its draft and failed texts. Its own timeline is never subscribed or retried, because that would
// name the contact to the server.

import { newMessageId } from "@timcluster/client";
import { contactOf } from "../conversations/summaries.js";
import { describe } from "../shared/errors.js";
import { CHAT_MESSAGE, PAGE_MESSAGES } from "../thread/thread.js";

/** @import { Content, Conversation, HistoryMessage, PrivateContacts, PrivateMessage } from "@timcluster/client" */
/** @import { DraftTargets, Messenger, TimelineSnapshot } from "@timcluster/client/app" */
/** @import { Item, Source } from "../thread/thread.js" */

/** More than a device keeps. */
const ALL_MESSAGES = 1_000_000;

/** @param {string | Content} content @returns {Content} */
const asContent = (content) => (typeof content === "string" ? { text: content } : content);

/** @implements {Source} */
export class PrivateTimeline {
  /** A view needs a number for each, so `mid` is the place here, from 1. Undefined until they are read. @type {Item[] | undefined} */
  messages;
  /** By ID. @type {Map<string, number>} */
  #mids = new Map();
  /** The shown `mid`s follow the first, and end with the second. */
  #range = { after: 0, last: Infinity };
  /** They stay in memory, because a reload numbers the messages again. @type {DraftTargets} */
  #targets = {};
  /** The texts that the SDK has not accepted yet, by ID. @type {Map<string, Content & {state: "sending" | "stored" | "failed"}>} */
  #attempts = new Map();
  /** @type {Set<() => void>} */
  #listeners = new Set();
  /** @type {Promise<void> | undefined} */
  #loading;
  /** @type {Error | undefined} */
  #error;
  /** @type {TimelineSnapshot | undefined} */
  #snapshot;
  #stored;
  #contacts;
  #contact;
  #me;

  /** @param {Messenger} messenger @param {PrivateContacts} contacts @param {Conversation} conversation */
  constructor(messenger, contacts, conversation) {
    this.conversation = conversation;
    this.#stored = messenger.timeline(conversation);
    this.#contacts = contacts;
    this.#contact = contactOf(conversation);
    this.#me = messenger.client.account;
  }

  getSnapshot = () => {
    this.#snapshot ??= this.#compute();
    return this.#snapshot;
  };

  /** @param {() => void} listener */
  subscribe = (listener) => {
    if (this.#listeners.size === 0) this.showNewest();
    this.#listeners.add(listener);
    this.load();
    return () => void this.#listeners.delete(listener);
  };

  /** The SDK runs operations in turn, so an event is either part of the history or follows it. */
  async load() {
    if (this.messages || !this.#exists) return;
    this.#error = undefined;
    this.#loading ??= this.#contacts
      .history(this.#contact, { limit: ALL_MESSAGES })
      .then((history) => {
        this.#mids = new Map(history.map(({ id }, index) => [id, index + 1]));
        this.messages = history.map((message) => this.toItem(message));
      })
      .catch((error) => {
        this.#error = error;
      })
      .finally(() => {
        this.#loading = undefined;
        this.showNewest();
      });
    this.#changed();
    await this.#loading;
  }

  /** Adds or replaces a message. @param {PrivateMessage} message */
  put(message) {
    if (!this.messages) return;
    if (!this.#mids.has(message.id)) {
      this.#mids.set(message.id, this.messages.length + 1);
      // It arrives before its `send` returns, and with another ID.
      const attempt = [...this.#attempts.values()].find((it) => it.state === "sending" && it.text === message.text);
      if (attempt && message.own) attempt.state = "stored";
    }
    const item = this.toItem(message);
    this.messages[item.mid - 1] = item;
    this.#changed();
  }

  /** Call it when the contact is deleted. */
  async erase() {
    this.messages = undefined;
    this.setDraft("");
    this.showNewest();
    await Promise.all(this.#stored.getSnapshot().items.map(({ id }) => this.cancel(id)));
  }

  /** @param {string} text @param {DraftTargets} [targets] */
  setDraft(text, targets = {}) {
    this.#stored.setDraft(text);
    this.#targets = targets;
    this.#snapshot &&= { ...this.#snapshot, draft: text, draftReplyTo: targets.replyTo, draftEdit: targets.edit };
  }

  /** Private contacts have no typing indicator. */
  sendTyping() {}

  /** @param {string | Content} content */
  async send(content) {
    const [id, { text = "", replyTo }] = [newMessageId(), asContent(content)];
    this.#attempts.set(id, { text, replyTo, state: "sending" });
    await this.#stored.send(text, { id, held: true });
    this.#changed();
    try {
      const message = await this.#contacts.send(this.#contact, text, this.#idOf(replyTo) || undefined);
      // An event can be newer than the result.
      if (!this.#mids.has(message.id)) this.put(message);
    } catch (error) {
      const failed = await this.#stored.send(text, { held: describe(error) });
      this.#attempts.set(failed, { replyTo, state: "failed" });
    }
    await this.cancel(id);
    return id;
  }

  /** @param {string} id */
  async retry(id) {
    const item = this.getSnapshot().items.find((each) => each.id === id && each.state === "failed");
    if (item) await Promise.all([this.send(item), this.cancel(id)]);
  }

  /** @param {string} id */
  async cancel(id) {
    await this.#stored.cancel(id);
    this.#attempts.delete(id);
    this.#changed();
  }

  /** @param {number} mid @param {string | Content} content */
  async edit(mid, content) {
    return (await this.#contacts.edit(this.#contact, this.#idOf(mid), asContent(content).text ?? "")).id;
  }

  /** @param {number} mid @param {string} text */
  async react(mid, text) {
    return (await this.#contacts.react(this.#contact, this.#idOf(mid), text)).id;
  }

  /** @param {number} mid */
  async revoke(mid) {
    return (await this.#contacts.revoke(this.#contact, this.#idOf(mid))).id;
  }

  /** A contact has no read position, only "all read". */
  async markRead(mid = Infinity) {
    if (this.#exists && !this.received.some((each) => each > mid)) await this.#contacts.markRead(this.#contact);
  }

  /** The `mid`s of the contact's messages. */
  get received() {
    return (this.messages ?? []).flatMap(({ from, state, mid }) => (from !== this.#me && state === "sent" ? mid : []));
  }

  /** @param {number} mid */
  lookUp(mid) {
    return this.messages?.[mid - 1];
  }

  loadOlder() {
    this.#show(this.#range.after - PAGE_MESSAGES, this.#range.last);
  }

  async loadNewer() {
    this.#show(this.#range.after, this.#range.last + PAGE_MESSAGES);
  }

  /** @param {number} mid */
  async showAround(mid) {
    await this.load();
    this.#show(mid - PAGE_MESSAGES, mid + PAGE_MESSAGES);
  }

  showNewest(count = PAGE_MESSAGES) {
    this.#show((this.messages?.length ?? 0) - count, Infinity);
  }

  /** @param {PrivateMessage} message @returns {Item & HistoryMessage} */
  toItem({ id, own, sentMs, text, replyTo = "", edited, revoked, pending, retired, ownReaction, contactReaction }) {
    const { account = "" } = this.conversation;
    // The contact chooses the time, which may not even be a valid date.
    const time = { timestamp: Math.max(1, Math.min(sentMs, Date.now())), timestampNs: "" };
    const names = { key: `private ${id}`, id, mid: this.#mids.get(id) ?? 0, from: own ? this.#me : account };
    const common = { ...names, ...time, conversation: this.conversation, odType: CHAT_MESSAGE };
    const encrypted = { verified: false, retired };
    if (revoked) return { ...common, encrypted, state: "erased", reactions: [] };
    const reactions = [
      { account: this.#me, text: ownReaction ?? "", ...time },
      { account, text: contactReaction ?? "", ...time },
    ].filter((reaction) => reaction.text);
    const content = { text, replyTo: this.#mids.get(replyTo), editedAt: edited ? time.timestamp : undefined };
    return { ...common, ...content, encrypted, state: "sent", queued: pending, reactions };
  }

  get #exists() {
    return this.#contacts.list.some(({ id }) => id === this.#contact);
  }

  #idOf(mid = 0) {
    return this.lookUp(mid)?.id ?? "";
  }

  /** @param {number} after @param {number} last */
  #show(after, last) {
    this.#range = { after: Math.max(0, after), last: last < (this.messages?.length ?? 0) ? last : Infinity };
    this.#changed();
  }

  #changed() {
    this.#snapshot = undefined;
    for (const listener of this.#listeners) queueMicrotask(listener);
  }

  /** @returns {TimelineSnapshot} */
  #compute() {
    const [stored, { after, last }] = [this.#stored.getSnapshot(), this.#range];
    const unsent = stored.items.flatMap((item) => {
      const { state = "failed", replyTo } = this.#attempts.get(item.id) ?? {};
      return state === "stored" || last < Infinity ? [] : { ...item, state, replyTo };
    });
    return {
      ...stored,
      items: [...(this.messages?.slice(after, last) ?? []), ...unsent],
      hasOlder: after > 0,
      hasNewer: last < Infinity,
      isLoading: this.#loading !== undefined,
      error: this.#error,
      draftReplyTo: this.#targets.replyTo,
      draftEdit: this.#targets.edit,
      rewinds: 0,
    };
  }
}
