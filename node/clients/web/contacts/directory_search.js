// A search of the people directory that follows the user's typing. No DOM.

import { describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";

/** @import { OpenRoom, Person } from "@timcluster/client" */
/** @import { Chat } from "../chat.js" */

/** Each request counts towards the account's rate limit. */
const TYPING_PAUSE_MS = 250;
const PAGE_SIZE = 50;
/** A page can be empty although more follow. */
const REQUESTS_MAX = 4;
/** The server takes 256 bytes. */
const CHARACTERS_MAX = 64;

/** @template Item */
export class DirectorySearch {
  /** They stay until the results of the next text arrive. @type {Item[]} */
  found = [];
  /** @type {{text: string, token?: string, error?: string, isBusy?: boolean, isPartial?: boolean}} */
  #query = { text: "" };
  #timer = 0;
  #fetch;
  #changed;

  /**
   * @param {(text: string, options: {token?: string, limit: number}) => Promise<[Item[], next?: string, isPartial?: boolean]>} fetch
   * @param {() => void} changed
   */
  constructor(fetch, changed) {
    this.#fetch = fetch;
    this.#changed = changed;
  }

  get isBusy() {
    return Boolean(this.#query.isBusy);
  }

  get error() {
    return this.#query.error;
  }

  /** Whether `proceed` can retry, or find more. */
  get canProceed() {
    return Boolean(this.#query.token ?? this.error);
  }

  /** Returns the note to show beside the results. @param {string} none For a search without results. */
  note(none) {
    if (this.error) return this.error;
    if (this.#query.isPartial) return t`The server is still indexing names, so some may be missing.`;
    if (this.found.length > 0 || this.canProceed) return "";
    return this.isBusy ? t`Searching…` : none;
  }

  /** Replaces the search. A blank text finds everything. @param {string} text */
  start(text) {
    this.stop();
    this.#query = { text: [...text.trim()].slice(0, CHARACTERS_MAX).join(""), isBusy: true };
    this.#timer = setTimeout(() => this.#load(), text ? TYPING_PAUSE_MS : 0);
    this.#changed();
  }

  proceed() {
    if (!this.isBusy) void this.#load();
  }

  stop() {
    clearTimeout(this.#timer);
    this.#query = { text: "" };
  }

  async #load() {
    const query = this.#query;
    const earlier = query.token ? this.found : [];
    /** @type {Item[]} */
    let added = [];
    query.isBusy = true;
    try {
      for (let requests = 0; requests < REQUESTS_MAX && query === this.#query; requests++) {
        [added, query.token, query.isPartial] = await this.#fetch(query.text, { token: query.token, limit: PAGE_SIZE });
        if (added.length > 0 || !query.token) break;
      }
      query.error = undefined;
    } catch (error) {
      query.error = describe(error);
    }
    query.isBusy = false;
    if (query !== this.#query) return;
    this.found = [...earlier, ...added];
    this.#changed();
  }
}

/** @param {Chat} chat @returns {DirectorySearch<Person>} */
export const peopleSearch = (chat) =>
  new DirectorySearch(
    async (text, options) => {
      const { people, next, partial } = await chat.messenger.contacts.searchPeople(text, options);
      for (const { account, name } of people) chat.people.noteName(account, name);
      return [people, next, partial];
    },
    () => chat.changed(),
  );

/** @param {Chat} chat @returns {DirectorySearch<OpenRoom>} */
export const roomSearch = (chat) =>
  new DirectorySearch(
    async (text, options) => {
      const { rooms, next, partial } = await chat.messenger.rooms.searchRooms(text, options);
      return [rooms, next, partial];
    },
    () => chat.changed(),
  );
