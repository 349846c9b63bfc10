// Merges the server's search results with those from encrypted conversations, whose history is scanned here.

import type { Client } from "./client.ts";
import { type HistoryMessage, type HistoryPage, type Response, toHistoryMessage, toTarget } from "./extension.ts";
import { fold } from "./fold.ts";
import type { Conversation } from "./model.ts";
import { clock, toUtf8 } from "./platform.ts";

/** One call ends after this many requests, or with the first response after this time. */
const REQUESTS_MAX = 10;
const BUDGET_MS = 500;
const TEXT_BYTES_MAX = 256;

/** An encrypted conversation, or the server if it names none. */
interface Source {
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

export interface SearchOptions {
  /** Default: all of the account's conversations. */
  conversation?: Conversation;
  cursor?: SearchCursor;
  /** The maximum number of messages in the page, at most 100. Default: 50. */
  limit?: number;
}

export interface SearchPage {
  /** Newest first. It can be short or empty before the last page. */
  messages: HistoryMessage[];
  /** Absent on the last page. */
  cursor?: SearchCursor;
}

interface Host {
  server(token: string | undefined): Promise<HistoryPage & { token?: string }>;
  /** Returns decrypted messages, newest first. */
  history(conversation: Conversation, before: number | undefined): Promise<HistoryPage>;
}

/** The client's calls that are not public. */
interface Internals {
  request(fields: object): Promise<Response>;
  /** Absent without the option `encryption`. */
  decryptPage?(conversation: Conversation, page: HistoryMessage[]): Promise<HistoryMessage[]>;
}

/** Further words are ignored, because each costs a pass over the text. */
const WORDS_MAX = 16;

type Searched = { text?: string; attachment?: { name: string } };

export const wordsOf = (query: string) => (fold(query).match(/[^ \t\n\f\r]+/g) ?? []).slice(0, WORDS_MAX);

/** No word can span the line break. */
export const foldedText = ({ text = "", attachment }: Searched) =>
  fold(attachment ? `${text}\n${attachment.name}` : text);

/**
 * Returns whether a message has each word of `query` in its text or its file's name. Without words, it matches literally.
 * The server has the same rule, and both must pass node/clients/vectors/search.json.
 */
export function matcher(query: string): (message: Searched) => boolean {
  const words = wordsOf(query);
  return (message) => {
    if (words.length === 0) return [message.text, message.attachment?.name].some((one) => one?.includes(query));
    const folded = foldedText(message);
    return words.every((word) => folded.includes(word));
  };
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

export async function search(
  client: Client,
  internals: Internals,
  text: string,
  { conversation, cursor, limit = 50 }: SearchOptions = {},
): Promise<SearchPage> {
  checkSearch(text, limit);
  const host: Host = {
    async server(token) {
      const page = await internals.request({ ...(conversation && toTarget(conversation)), text, token, limit });
      const messages = [];
      for (const item of page.messages ?? []) {
        const found = toHistoryMessage(item, client.account);
        // As in history, a plain message is refused if this device knows that it should be encrypted.
        messages.push(...((await internals.decryptPage?.(found.conversation, [found])) ?? [found]));
      }
      return {
        messages: messages.filter(({ unreadable }) => !unreadable),
        more: page.more ?? false,
        token: page.token,
      };
    },
    history: (of, before) =>
      client.historyPage(of, { before, limit: 100 }).catch((error) => {
        // This account has left the room since the search began.
        if (conversation || error.kind !== "rejected" || error.temporary || error.reason === "rewind") throw error;
        return { messages: [], more: false };
      }),
  };
  return searchPage(host, text, cursor ?? (await firstCursor(client, internals, conversation)), limit);
}

async function firstCursor(client: Client, internals: Internals, conversation?: Conversation): Promise<SearchCursor> {
  if (conversation) return startSearch([(await client.isEncrypted(conversation)) ? { conversation } : {}]);
  if (!internals.decryptPage) return startSearch([{}]);
  const all = await client.allConversations();
  return startSearch([{}, ...all.filter(({ encrypted, invited }) => encrypted && !invited)]);
}

const upperBound = ({ matches, newest }: Source) => matches[0]?.timestamp ?? newest;

/** Leaves `cursor` unchanged, so that a failed call can be repeated. */
export async function searchPage(host: Host, text: string, cursor: SearchCursor, limit: number): Promise<SearchPage> {
  let sources = cursor.sources.map((source) => ({ ...source, matches: [...source.matches] }));
  const [messages, deadline] = [[] as HistoryMessage[], clock() + BUDGET_MS];
  for (let requests = 0; sources.length > 0 && messages.length < limit; ) {
    const source = sources.reduce((first, other) => (upperBound(other) > upperBound(first) ? other : first));
    if (source.matches.length > 0) messages.push(...source.matches.splice(0, 1));
    else if (requests++ < REQUESTS_MAX && clock() < deadline) await advance(host, text, source);
    else break;
    sources = sources.filter(({ matches, isExhausted }) => matches.length > 0 || !isExhausted);
  }
  return sources.length > 0 ? { messages, cursor: { sources } } : { messages };
}

async function advance(host: Host, text: string, source: Source): Promise<void> {
  const { conversation, position } = source;
  if (conversation) {
    const { messages, more } = await host.history(conversation, position as number | undefined);
    const oldest = messages.at(-1);
    source.matches = messages.filter(matcher(text));
    source.isExhausted = !more || !oldest || oldest.mid >= Number(position ?? Infinity);
    source.position = oldest?.mid;
    source.newest = oldest?.timestamp ?? source.newest;
  } else {
    const { messages, more, token } = await host.server(position as string | undefined);
    source.matches = messages;
    source.isExhausted = !more;
    source.position = token;
    source.newest = messages.at(-1)?.timestamp ?? source.newest;
  }
}
