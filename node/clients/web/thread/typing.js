// Typing indicators. No DOM.

import { t } from "../shared/i18n.js";
import { keyOf } from "../conversations/summaries.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation } from "@timcluster/client" */

const TYPING_MS = 5000;

export class Typing {
  /** Timers by conversation and account. @type {Map<string, Map<string, number>>} */
  #typing = new Map();
  #chat;

  /** @param {Chat} chat */
  constructor(chat) {
    this.#chat = chat;
  }

  /** Returns a sentence about who is typing, or an empty string. @param {Conversation} conversation */
  text(conversation) {
    const [first, ...others] = this.#typing.get(keyOf(conversation))?.keys() ?? [];
    if (first === undefined) return "";
    return others.length > 0 ? t`Several people are typing…` : t`${this.#chat.people.name(first)} is typing…`;
  }

  /**
   * @param {Conversation} conversation
   * @param {string} account
   * @param {boolean} isTyping
   */
  set(conversation, account, isTyping) {
    const key = keyOf(conversation);
    const timers = this.#typing.get(key) ?? new Map();
    if (!isTyping && !timers.has(account)) return;
    clearTimeout(timers.get(account));
    timers.delete(account);
    const stop = () => this.set(conversation, account, false);
    if (isTyping && account !== this.#chat.me) timers.set(account, setTimeout(stop, TYPING_MS));
    if (timers.size > 0) this.#typing.set(key, timers);
    else this.#typing.delete(key);
    this.#chat.changed();
  }
}
