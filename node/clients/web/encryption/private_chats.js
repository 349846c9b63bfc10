// Presents private contacts as direct conversations. The page never names one in a request of its login.

import { t } from "../shared/i18n.js";
import { privateActions, privateIdentity } from "./private_forms.js";
import { contactOf, privateAccount, unlisted } from "../conversations/summaries.js";
import { CHAT_MESSAGE } from "../thread/thread.js";

/** @import { Chat } from "../chat.js" */
/** @import { Content, Conversation, ConversationSummary, HistoryMessage } from "@timcluster/client" */
/** @import { PrivateContact, PrivateContacts, PrivateMessage } from "@timcluster/client" */

/** More than a device keeps. */
const ALL_MESSAGES = 1_000_000;
/** From this count on, a thread opens at the read position instead of counting back. */
const UNREAD_MAX = 100;

/** Why the user cannot write. @type {Partial<Record<PrivateContact["state"], string>>} */
const RESTRICTIONS = {
  invited: t`You can write once your invitation is accepted.`,
  accepting: t`Waiting for your contact’s server.`,
  expired: t`Your invitation has expired. Create a new one.`,
  ended: t`This private contact has ended. Exchange a new invitation.`,
};

/** One contact's messages. A thread needs a number for each, so `mid` is the place in the order of arrival, from 1. */
class Log {
  /** @type {PrivateMessage[]} */
  messages = [];
  /** By ID. @type {Map<string, number>} */
  mids = new Map();

  /** Adds or replaces a message, and returns its `mid`. @param {PrivateMessage} message */
  put(message) {
    const mid = this.mids.get(message.id) ?? this.messages.length + 1;
    this.mids.set(message.id, mid);
    this.messages[mid - 1] = message;
    return mid;
  }

  /** @param {number} mid */
  idOf(mid) {
    return this.messages[mid - 1]?.id ?? "";
  }
}

/** Has those methods of the SDK's client that a thread uses. */
export class PrivateChats {
  /** @type {ConversationSummary[]} */
  summaries = [];
  #chat;
  /** By contact. @type {Map<string, Log>} */
  #logs = new Map();
  /** @type {Map<string, Promise<Log>>} */
  #loads = new Map();

  /** @param {Chat} chat @param {PrivateContacts} contacts */
  constructor(chat, contacts) {
    this.#chat = chat;
    this.contacts = contacts;
    chat.client.on("privateContacts", () => this.#updateList());
    chat.client.on("privateMessage", ({ contact, message }) => this.#received(contact, message));
    this.#updateList();
  }

  /** @param {Conversation} conversation */
  find(conversation) {
    return this.contacts.list.find(({ id }) => id === contactOf(conversation));
  }

  /** The line under the name. @param {Conversation} conversation */
  stateText(conversation) {
    const { state, pending = 0, incomplete } = this.find(conversation) ?? {};
    if (state === "invited") return t`invitation not accepted yet`;
    if (state === "expired") return t`invitation expired`;
    if (state === "unreachable") return t`no longer receives your messages`;
    if (pending > 0) return t`waiting to send`;
    return incomplete ? t`some earlier messages are missing here` : "";
  }

  /** Returns the content of the details panel. @param {Conversation} conversation */
  details(conversation) {
    return { identity: privateIdentity(this.#chat, conversation), actions: privateActions(this.#chat, conversation) };
  }

  /** @param {Conversation} conversation */
  restriction(conversation) {
    const contact = this.find(conversation);
    return contact ? RESTRICTIONS[contact.state] : t`This private contact does not exist any more.`;
  }

  /** @param {Conversation} conversation @param {{before?: number, after?: number, limit?: number}} range */
  async historyPage(conversation, { before = Infinity, after, limit = 1 } = {}) {
    const log = await this.#log(contactOf(conversation));
    const mids = log.messages.flatMap(({ revoked }, index) => (revoked ? [] : index + 1));
    const all = after === undefined ? mids.filter((mid) => mid < before).reverse() : mids.filter((mid) => mid > after);
    const page = all.slice(0, limit).flatMap((mid) => log.messages[mid - 1] ?? []);
    return { messages: page.map((each) => this.#toMessage(contactOf(conversation), each)), more: all.length > limit };
  }

  /** @param {Conversation} conversation @param {number} mid */
  async fetchMessage(conversation, mid) {
    return (await this.historyPage(conversation, { before: mid + 1 })).messages.find((each) => each.mid === mid);
  }

  /** @param {Conversation} conversation @param {Content} content @param {object} _options */
  send(conversation, { text = "", replyTo = 0 }, _options) {
    return this.#change(conversation, replyTo, (contact, id) => this.contacts.send(contact, text, id || undefined));
  }

  /** @param {Conversation} conversation @param {number} mid @param {Content} content */
  edit(conversation, mid, { text = "" }) {
    return this.#change(conversation, mid, (contact, id) => this.contacts.edit(contact, id, text));
  }

  /** @param {Conversation} conversation @param {number} mid @param {string} text */
  async react(conversation, mid, text) {
    const message = await this.#change(conversation, mid, (contact, id) => this.contacts.react(contact, id, text));
    return { ...message, account: this.#chat.me, text };
  }

  /** @param {Conversation} conversation @param {number} mid */
  async revoke(conversation, mid) {
    await this.#change(conversation, mid, (contact, id) => this.contacts.revoke(contact, id));
  }

  /** A contact has no read position, only "all read". @param {Conversation} conversation @param {number} mid */
  async markRead(conversation, mid) {
    const { messages } = await this.#log(contactOf(conversation));
    const hasLater = messages.slice(mid).some(({ own, revoked }) => !own && !revoked);
    if (!hasLater && this.find(conversation)) await this.contacts.markRead(contactOf(conversation));
  }

  /**
   * @param {Conversation} conversation
   * @param {number} mid
   * @param {(contact: string, id: string) => Promise<PrivateMessage>} change
   */
  async #change(conversation, mid, change) {
    const contact = contactOf(conversation);
    const log = await this.#log(contact);
    const message = await change(contact, log.idOf(mid));
    // An event can be newer than the result.
    if (!log.mids.has(message.id)) this.#received(contact, message);
    return this.#toMessage(contact, message);
  }

  /** The SDK runs operations in turn, so an event is either part of the history or follows it. @param {string} contact */
  #log(contact) {
    const load = async () => {
      const log = new Log();
      if (!this.find({ account: privateAccount(contact) })) return log;
      for (const message of await this.contacts.history(contact, { limit: ALL_MESSAGES })) log.put(message);
      this.#logs.set(contact, log);
      this.#updateList();
      return log;
    };
    const log = this.#logs.get(contact) ?? this.#loads.get(contact);
    if (log) return log;
    const loading = load().finally(() => this.#loads.delete(contact));
    this.#loads.set(contact, loading);
    return loading;
  }

  /** @param {string} contact @param {PrivateMessage} message */
  #received(contact, message) {
    const mid = this.#logs.get(contact)?.put(message);
    if (!mid) return;
    const shown = this.#toMessage(contact, message);
    const [thread, { timestamp, conversation }] = [this.#chat.thread(shown.conversation), shown];
    if (message.revoked) thread.erase(mid);
    else thread.addPrivate(shown);
    if (message.edited) thread.edit(shown);
    thread.react({ mid, account: this.#chat.me, text: message.ownReaction ?? "", timestamp });
    thread.react({ mid, account: conversation.account ?? "", text: message.contactReaction ?? "", timestamp });
    thread.setQueued(mid, message.pending);
    this.#chat.changed();
  }

  #updateList() {
    const [chat, before] = [this.#chat, new Map(this.summaries.map((each) => [each.key, each]))];
    const { list } = this.contacts;
    chat.people.contacts = new Map(list.map(({ id, name }) => [privateAccount(id), name || t`Private contact`]));
    this.summaries = list.map((contact) => this.#toSummary(contact));
    for (const { key, conversation, unread, preview } of this.summaries) {
      const earlier = before.get(key);
      before.delete(key);
      if (preview && earlier && unread > earlier.unread) chat.announce(preview);
      if (unread >= UNREAD_MAX && !this.#logs.has(key)) Promise.resolve(this.#log(key)).catch(console.warn);
      // A thread that was opened before this device had the contact is empty.
      if (!earlier && chat.threads.loaded(conversation)?.complete)
        chat.threads.load(conversation, "newest").catch(console.warn);
    }
    for (const { key, conversation } of before.values()) {
      this.#logs.delete(key);
      chat.threads.erase(conversation);
    }
    chat.changed();
  }

  /** @param {PrivateContact} contact */
  #toSummary({ id, last, unread }) {
    const preview = last && this.#toMessage(id, last);
    if (preview && last.revoked) preview.text = t`Deleted message`;
    const received = this.#logs
      .get(id)
      ?.messages.flatMap(({ own, revoked }, index) => (own || revoked ? [] : index + 1));
    const fields = { key: id, preview, unread, encrypted: true, timestamp: preview?.timestamp ?? 0 };
    return unlisted({ account: privateAccount(id) }, { ...fields, readMid: received?.at(-unread - 1) ?? 0 });
  }

  /** @param {string} contact @param {PrivateMessage} message @returns {HistoryMessage & {queued: boolean}} */
  #toMessage(contact, { id, own, sentMs, text, replyTo = "", edited, pending, retired, ownReaction, contactReaction }) {
    const [{ me }, account, mids] = [this.#chat, privateAccount(contact), this.#logs.get(contact)?.mids];
    // The contact chooses the time, which may not even be a valid date.
    const time = { timestamp: Math.max(1, Math.min(sentMs, Date.now())), timestampNs: "" };
    const reactions = [
      { account: me, text: ownReaction ?? "", ...time },
      { account, text: contactReaction ?? "", ...time },
    ];
    return {
      conversation: { account },
      from: own ? me : account,
      id,
      mid: mids?.get(id) ?? Number.MAX_SAFE_INTEGER,
      odType: CHAT_MESSAGE,
      text,
      replyTo: mids?.get(replyTo),
      editedAt: edited ? time.timestamp : undefined,
      encrypted: { verified: false, retired },
      queued: pending,
      reactions,
      ...time,
    };
  }
}
