// Searches the stored messages. The first search reads them into memory, and later changes of the store follow.
//
// No index is stored: an earlier SDK that opens the same storage would leave erased text in it.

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
  /** It may be damaged. */
  encoded: string;
  folded: string;
  timestamp: number;
}

const toMessage = ({ key, encoded }: Entry) => ({
  ...(decode(encoded) as HistoryMessage),
  conversation: conversationOf(key),
});

const midOf = ({ key }: Entry) => Number(key.slice(key.lastIndexOf("/") + 1));
const newestFirst = (one: Entry, other: Entry) => other.timestamp - one.timestamp || midOf(other) - midOf(one);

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
    const [index, prefix] = [await this.#index, conversation && Key.messages(chatId(conversation))];
    let found = newestMatches(index, text, offset + limit, prefix);
    if (!found.every(({ encoded }) => decode(encoded))) {
      for (const { key, encoded } of index.values()) if (!decode(encoded)) index.delete(key);
      found = newestMatches(index, text, offset + limit, prefix);
    }
    return found.slice(offset).map(toMessage);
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

function newestMatches(index: Map<string, Entry>, text: string, wanted: number, prefix?: string): Entry[] {
  const [words, literal] = [wordsOf(text), matcher(text)];
  let [found, oldest] = [[] as Entry[], -Infinity];
  for (const entry of index.values()) {
    if (entry.timestamp < oldest || (prefix && !entry.key.startsWith(prefix))) continue;
    const matches = words.length > 0 ? words.every((word) => entry.folded.includes(word)) : literal(toMessage(entry));
    if (!matches || found.push(entry) < 2 * wanted) continue;
    // Sorting all matches of a common word would take longer than finding them.
    found = found.sort(newestFirst).slice(0, wanted);
    oldest = found.at(-1)?.timestamp ?? oldest;
  }
  return found.sort(newestFirst).slice(0, wanted);
}

/** Without an earlier brace, it is the message's own field. A text with an escape does not match. */
const TEXT = /^\w+\{(?:[^{]*?,)??"text":"([^"\\]*)"/;
/** The reactions' come later, and the fields that a sender names hold strings. */
const TIMESTAMP = /"timestamp":(\d+),/;

/** Reads a common record several times faster than `decode`, and without its checksum. */
function skim(encoded: string): { text: string; timestamp: number } | undefined {
  const text = TEXT.exec(encoded)?.[1];
  const timestamp = TIMESTAMP.exec(encoded)?.[1];
  if (text === undefined || !timestamp || /"attachment":/.test(encoded)) return undefined;
  return { text, timestamp: Number(timestamp) };
}

function put(index: Map<string, Entry>, key: string, encoded = ""): void {
  const message = skim(encoded) ?? (decode(encoded) as HistoryMessage | undefined);
  if (!message) index.delete(key);
  else index.set(key, { key, encoded, folded: foldedText(message), timestamp: message.timestamp });
}
