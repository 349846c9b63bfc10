// Presents private contacts as direct conversations. The page never names one in a request of its login.

import { t } from "../shared/i18n.js";
import { privateActions, privateIdentity } from "./private_forms.js";
import { contactOf, keyOf, privateAccount, unlisted } from "../conversations/summaries.js";
import { PrivateTimeline } from "./private_timeline.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation, ConversationSummary, PrivateContact, PrivateContacts } from "@timcluster/client" */

/** From this count on, a thread opens at the read position instead of counting back. */
const UNREAD_MAX = 100;

/** Why the user cannot write. @type {Partial<Record<PrivateContact["state"], string>>} */
const RESTRICTIONS = {
  invited: t`You can write once your invitation is accepted.`,
  accepting: t`Waiting for your contact’s server.`,
  expired: t`Your invitation has expired. Create a new one.`,
  ended: t`This private contact has ended. Exchange a new invitation.`,
};

export class PrivateChats {
  /** @type {ConversationSummary[]} */
  summaries = [];
  #chat;
  /** By contact. @type {Map<string, PrivateTimeline>} */
  #timelines = new Map();

  /** @param {Chat} chat @param {PrivateContacts} contacts */
  constructor(chat, contacts) {
    this.#chat = chat;
    this.contacts = contacts;
    chat.client.on("privateContacts", () => this.#updateList());
    chat.client.on("privateMessage", ({ contact, message }) => this.timeline(contact).put(message));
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
    if (state === "unreachable") return t`no longer receives your messages, and may have deleted their account`;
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

  /** @param {string} contact */
  timeline(contact) {
    const conversation = { account: privateAccount(contact) };
    const timeline =
      this.#timelines.get(contact) ?? new PrivateTimeline(this.#chat.messenger, this.contacts, conversation);
    this.#timelines.set(contact, timeline);
    return timeline;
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
      const timeline = this.timeline(key);
      // A thread that was opened before this device had the contact is empty.
      const isNeeded = unread >= UNREAD_MAX || chat.threads.has(keyOf(conversation));
      if (isNeeded && !timeline.messages) timeline.load().then(() => timeline.messages && this.#updateList());
    }
    for (const key of before.keys()) this.timeline(key).erase().catch(console.warn);
    chat.changed();
  }

  /** @param {PrivateContact} contact */
  #toSummary({ id, last, unread }) {
    const timeline = this.timeline(id);
    const preview = last && timeline.toItem(last);
    if (preview && last.revoked) preview.text = t`Deleted message`;
    const fields = { key: id, preview, unread, encrypted: true, timestamp: preview?.timestamp ?? 0 };
    return unlisted(timeline.conversation, { ...fields, readMid: timeline.received.at(-unread - 1) ?? 0 });
  }
}
