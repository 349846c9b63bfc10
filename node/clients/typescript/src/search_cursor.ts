// The start of a search. It is apart from search.ts, which the chat page loads on demand.

import type { HistoryMessage } from "./extension.ts";
import type { Conversation } from "./model.ts";
import { toUtf8 } from "./platform.ts";

const TEXT_BYTES_MAX = 256;

/** An encrypted conversation, or the server if it names none. */
export interface Source {
  conversation?: Conversation;
  /** The server's token, or the `mid` that the next page of history ends before. */
  position?: string | number;
  /** No match that is still to be fetched is newer. */
  newest: number;
  matches: HistoryMessage[];
  isExhausted?: boolean;
}

/** Continues a search with the same text and conversation. It holds messages, and its fields are not part of the API. */
export interface SearchCursor {
  readonly sources: readonly Source[];
}

export function checkSearch(text: string, limit: number): void {
  if (!text || toUtf8(text).length > TEXT_BYTES_MAX || !(limit >= 1)) {
    throw new RangeError(`a search needs a text of 1 to ${TEXT_BYTES_MAX} bytes, and a limit of at least 1`);
  }
}

/** Each source has the time of its newest message, if that is known. */
export const startSearch = (sources: { conversation?: Conversation; timestamp?: number }[]): SearchCursor => ({
  sources: sources.map(({ conversation, timestamp = Infinity }) => ({ conversation, newest: timestamp, matches: [] })),
});
