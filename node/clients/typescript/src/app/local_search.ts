// Searches the stored messages. The first search reads them into memory, and later changes of the store follow.

import type { HistoryMessage } from "../extension.ts";
import type { Conversation } from "../model.ts";
import { checkSearch, foldedText, matcher, wordsOf } from "../search.ts";
import { chatId, conversationOf, decode, Key, type Store } from "./store.ts";

export interface LocalSearchOptions {
  /** Default: all. */
  conversation?: Conversation;
  /** Default: 50. */
  limit?: number;
  /** The number of newer matches to skip. */
  offset?: number;
}

interface Entry {
  key: string;
  encoded: string;
  folded: string;
  timestamp: number;
  mid: number;
}

const toMessage = ({ key, encoded }: Entry) => ({
  ...(decode(encoded) as HistoryMessage),
  conversation: conversationOf(key),
});

const newestFirst = (one: Entry, other: Entry) => other.timestamp - one.timestamp || other.mid - one.mid;

export class LocalSearch {
  #store: Store;
  #index?: Promise<Map<string, Entry>>;

  constructor(store: Store) {
    this.#store = store;
    store.watch(Key.messages(), (key, encoded) =>
      this.#index?.then(
        (index) => put(index, key, encoded),
        () => {},
      ),
    );
  }

  async find(
    text: string,
    { conversation, limit = 50, offset = 0 }: LocalSearchOptions = {},
  ): Promise<HistoryMessage[]> {
    checkSearch(text, limit);
    if (!(offset >= 0)) throw new RangeError("offset must be at least 0");
    this.#index ??= this.#read();
    const [words, literal, prefix] = [wordsOf(text), matcher(text), conversation && Key.messages(chatId(conversation))];
    const wanted = offset + limit;
    let [found, oldest] = [[] as Entry[], -Infinity];
    for (const entry of (await this.#index).values()) {
      if (entry.timestamp < oldest || (prefix && !entry.key.startsWith(prefix))) continue;
      const matches = words.length > 0 ? words.every((word) => entry.folded.includes(word)) : literal(toMessage(entry));
      if (!matches || found.push(entry) < 2 * wanted) continue;
      // Sorting all matches of a common word would take longer than finding them.
      found = found.sort(newestFirst).slice(0, wanted);
      oldest = found.at(-1)?.timestamp ?? oldest;
    }
    return found.sort(newestFirst).slice(offset, wanted).map(toMessage);
  }

  /** Frees the memory until the next search. */
  unload(): void {
    this.#index = undefined;
  }

  async #read(): Promise<Map<string, Entry>> {
    try {
      const index = new Map<string, Entry>();
      for (const [key, encoded] of await this.#store.readEncoded(Key.messages())) put(index, key, encoded);
      return index;
    } catch (error) {
      this.unload();
      throw error;
    }
  }
}

function put(index: Map<string, Entry>, key: string, encoded = ""): void {
  const message = decode(encoded) as HistoryMessage | undefined;
  if (!message) index.delete(key);
  else index.set(key, { key, encoded, folded: foldedText(message), timestamp: message.timestamp, mid: message.mid });
}
