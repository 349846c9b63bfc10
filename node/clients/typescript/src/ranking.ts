// The entries of a conversation list in their order. A change moves one entry, and sorts nothing. No I/O.

import type { ConversationSummary } from "./extension.ts";

/** Pinned first, then by latest activity, then by key, as the server sorts. */
const byRank = (a: ConversationSummary, b: ConversationSummary) =>
  Number(b.pinned) - Number(a.pinned) || b.timestamp - a.timestamp || (a.key < b.key ? -1 : 1);

export class Ranking<Entry extends ConversationSummary> {
  #entries = new Map<string, Entry>();
  #sorted: Entry[] = [];
  /** Set once a caller has the array, which must then stay as it is. */
  #isShared = false;

  /** The same array until something changes. */
  get items(): readonly Entry[] {
    this.#isShared = true;
    return this.#sorted;
  }

  get(id: string): Entry | undefined {
    return this.#entries.get(id);
  }

  /** Undefined removes the entry. */
  set(id: string, entry?: Entry): void {
    const old = this.#entries.get(id);
    if (old === entry) return;
    if (this.#isShared) this.#sorted = this.#sorted.slice();
    this.#isShared = false;
    const sorted = this.#sorted;
    if (old) sorted.splice(sorted.indexOf(old), 1);
    if (!entry) return void this.#entries.delete(id);
    this.#entries.set(id, entry);
    let [low, high] = [0, sorted.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (byRank(sorted[middle] as Entry, entry) < 0) low = middle + 1;
      else high = middle;
    }
    sorted.splice(low, 0, entry);
  }
}
