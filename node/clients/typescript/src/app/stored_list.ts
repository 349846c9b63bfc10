// The stored part of the list that belongs to no conversation: its sync token, and what the token is valid for.
//
// The server's entries are in the conversations' records. They must be written together with the token that covers them,
// because a sync omits what its token covers.

import type { SavedList } from "../conversation_list.ts";
import type { ChatRecord } from "./chat.ts";
import { isShallowEqual } from "./observable.ts";
import { Key, type Store } from "./store.ts";

/** A long token usually changes at its end, so it is stored in pieces of this many characters. */
const PIECE_LENGTH = 512;

interface Head {
  account: string;
  rewindEpoch: number;
  /** The number of entries that the token covers. */
  count: number;
}

/** Up to 0.8.0, it was a `SavedList`, which the first change of the list replaces. */
export type ListRecord = SavedList | (Head & { version: 2; tokenLength: number; tokenEnd: string });

/** Returns the list without its token if a piece or an entry is lost, so that the next sync returns all entries. */
export function toSavedList(record: ListRecord, pieces: (string | undefined)[], chats: ChatRecord[]): SavedList {
  if (record.version !== 2) return record;
  const items = chats.flatMap(({ wire }) => wire ?? []);
  const token = pieces.join("") + record.tokenEnd;
  const isWhole = token && token.length === record.tokenLength && items.length === record.count;
  return { ...record, version: 1, items, token: isWhole ? token : undefined };
}

export class StoredList {
  #store: Store;
  #pieces: (string | undefined)[];
  #saved = { token: "" };

  constructor(store: Store, pieces: (string | undefined)[]) {
    this.#store = store;
    this.#pieces = pieces;
  }

  /** Writes what has changed. */
  save(head: Head, token = ""): void {
    const next = { ...head, token };
    if (isShallowEqual(next, this.#saved)) return;
    const [pieces, { token: old }] = [this.#pieces, this.#saved];
    const count = Math.floor(token.length / PIECE_LENGTH);
    // Comparing the pieces one by one would take most of a sync's time.
    const first = token.slice(0, old.length) === old ? Math.floor(old.length / PIECE_LENGTH) : 0;
    for (let index = first; index < Math.max(count, pieces.length); index++) {
      const piece = index < count ? token.slice(index * PIECE_LENGTH, (index + 1) * PIECE_LENGTH) : undefined;
      if (piece !== pieces[index]) this.#store.set(Key.token(`${index}`), piece);
      pieces[index] = piece;
    }
    pieces.length = count;
    this.#saved = next;
    const tokenEnd = token.slice(count * PIECE_LENGTH);
    this.#store.set(Key.list, { version: 2, ...head, tokenLength: token.length, tokenEnd });
  }
}
