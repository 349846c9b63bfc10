// Open requests to join the user's rooms. No DOM.

import { joinRequests } from "../shared/storage.js";

/** @import { Chat } from "../chat.js" */

const JOIN_REQUESTS_MAX = 200;

export class Applicants {
  /** @type {[room: string, account: string, text: string][] | undefined} */
  #all;
  #chat;

  /** @param {Chat} chat */
  constructor(chat) {
    this.#chat = chat;
  }

  /** @param {string | undefined} room */
  of(room) {
    this.#all ??= joinRequests(this.#chat.me).get() ?? [];
    return this.#all.filter(([of]) => of === room).map(([, account, text]) => ({ account, text }));
  }

  /**
   * Records a join request, or removes it if `text` is undefined.
   * @param {string} room
   * @param {string} account
   * @param {string} [text]
   */
  set(room, account, text) {
    const stored = joinRequests(this.#chat.me);
    const requests = (this.#all ?? stored.get() ?? []).filter(([of, by]) => of !== room || by !== account);
    if (text !== undefined) requests.push([room, account, text.slice(0, 200)]);
    this.#all = requests.slice(-JOIN_REQUESTS_MAX);
    stored.set(requests.length > 0 ? this.#all : undefined);
    this.#chat.changed();
  }
}
