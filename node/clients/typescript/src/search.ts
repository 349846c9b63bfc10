// Merges the server's search results with those from encrypted conversations, whose history is scanned here.

import type { HistoryMessage, HistoryPage } from "./extension.ts";
import type { Conversation } from "./model.ts";
import { clock } from "./platform.ts";
import type { SearchCursor, Source } from "./search_cursor.ts";

/** One call ends after this many requests, or with the first response after this time. */
const REQUESTS_MAX = 10;
const BUDGET_MS = 500;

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

/** Further words are ignored, because each costs a pass over the text. */
const WORDS_MAX = 16;

/** Accents, the optional vowel points of Hebrew and Arabic, invisible characters and variation selectors. */
const IGNORED =
  /[\u0300-\u036f\u0591-\u05bd\u05bf\u05c1\u05c2\u05c7\u064b-\u065f\u0670]|[\ufe00-\ufe0f]|[\u0640\xad\u200b-\u200f\u2060\ufeff]/g;
const LETTERS: Record<string, string> = { ß: "ss", æ: "ae", œ: "oe", ς: "σ", ı: "i", ø: "o", ł: "l", đ: "d" };

/** Decomposes each character by itself, except two ligatures that are whole phrases. */
const foldUnicode = (text: string) =>
  text
    .replace(/[\xa0-\ufdf9\ufdfc-\u{10ffff}]/gu, (character) => character.normalize("NFKD"))
    .toLowerCase()
    .replace(IGNORED, "")
    .replace(/[\u2018-\u201b\u02bc]/g, "'")
    .replace(/[\u201c-\u201f]/g, '"')
    .replace(/[\u2010-\u2015\u2212]/g, "-")
    .replace(/[ßæœςıøłđ]/g, (letter) => LETTERS[letter] ?? letter);

const CACHED_FOLDS_MAX = 20_000;
/** By code point. Null if folding does not change it. */
const folds = new Map<number, string | null>();

function cacheFold(code: number): string | null {
  const character = String.fromCodePoint(code);
  const folded = foldUnicode(character);
  const change = folded === character ? null : folded;
  if (folds.size < CACHED_FOLDS_MAX) folds.set(code, change);
  return change;
}

/** A faster `foldUnicode`. No character's result depends on its neighbours. */
function fold(text: string): string {
  if (!/[\x80-\uffff]/.test(text)) return text.toLowerCase();
  let folded = "";
  let copied = 0;
  for (let index = 0, next = 0; index < text.length; index = next) {
    const code = text.codePointAt(index) ?? 0;
    next += code > 0xffff ? 2 : 1;
    // ASCII, except A to Z.
    if (code < 0x41 || (code > 0x5a && code < 0x80)) continue;
    let change = folds.get(code);
    if (change === undefined) change = cacheFold(code);
    if (change === null) continue;
    folded += text.slice(copied, index) + change;
    copied = next;
  }
  return folded + text.slice(copied);
}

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
