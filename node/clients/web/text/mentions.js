// Mentions in a room: the accounts that a text names.

import { attempt } from "../shared/errors.js";
import { awaitedParser, mentionedNames } from "./formatting.js";
import { panels } from "../on_demand.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation } from "@timcluster/client" */

/** Every page understands both, whatever its language. */
export const EVERYONE = ["everyone", "所有人"];
/** The server's limit. */
export const MENTIONS_MAX = 50;
const AT = /[@＠]/;

/** Returns the accounts that the user can mention. @param {Chat} chat @param {Conversation} conversation */
export function candidates(chat, conversation) {
  const { members, items } = chat.thread(conversation);
  return [...new Set(members ?? items.flatMap(({ from, backend }) => (backend ? [] : from)))].filter(
    (account) => account !== chat.me,
  );
}

/**
 * Returns accounts by name in lower case. An alias that several share names none of them, unless it is the public name
 * of one. Private names stay out of messages.
 * @param {Chat} chat @param {Conversation} conversation
 */
function accountsByName(chat, conversation) {
  const accounts = candidates(chat, conversation);
  /** @type {Map<string, string>} */
  const byName = new Map();
  for (const account of accounts) {
    const aliases = new Set(chat.people.aliases(account).map((name) => name.toLowerCase()));
    for (const alias of aliases) byName.set(alias, byName.has(alias) ? "" : account);
  }
  for (const account of accounts) byName.set(chat.people.publicName(account).toLowerCase(), account);
  return byName;
}

/** @param {Chat} chat @param {Conversation} conversation */
export const mayMentionEveryone = (chat, conversation) =>
  chat.people.room(conversation.room ?? "")?.mentionEveryone !== "leaders" || chat.summary(conversation).moderator;

/** @param {string} text @param {Conversation} conversation */
const mayMention = (text, conversation) => conversation.account === undefined && AT.test(text);

/** Returns a promise if `mentionsIn` has to wait for it. @param {string} text @param {Conversation} conversation */
export const awaitedForMentions = (text, conversation) =>
  mayMention(text, conversation) ? awaitedParser(text) : undefined;

/**
 * Returns the mentions to send, and notifies the user of those that reach nobody.
 * @type {(text: string, chat: Chat, conversation: Conversation) => string[] | "everyone" | undefined}
 */
export function mentionsIn(text, chat, conversation) {
  if (!mayMention(text, conversation)) return undefined;
  const accounts = accountsByName(chat, conversation);
  const known = [...EVERYONE, ...accounts.keys()];
  const names = mentionedNames(text, known);
  if (names.some((name) => EVERYONE.includes(name)) && mayMentionEveryone(chat, conversation)) return "everyone";
  const mentioned = [...new Set(names.flatMap((name) => accounts.get(name) || []))];
  attempt(panels().then(({ reportStrayMentions }) => reportStrayMentions(text, accounts, mentioned.length)));
  return mentioned.length > 0 ? mentioned.slice(0, MENTIONS_MAX) : undefined;
}

/**
 * Returns those of an edit's mentions that the original message lacks.
 * @param {ReturnType<typeof mentionsIn>} original @param {ReturnType<typeof mentionsIn>} mentions
 */
export function addedTo(original = [], mentions = []) {
  if (original === "everyone") return undefined;
  return mentions === "everyone" ? mentions : mentions.filter((account) => !original.includes(account));
}
