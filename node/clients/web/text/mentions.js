// Mentions in a room: the accounts that a text names.

import { toast } from "../shared/dom.js";
import { awaitedParser, mentionedNames } from "./formatting.js";
import { t } from "../shared/i18n.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation } from "@timcluster/client" */

/** Every page understands both, whatever its language. */
export const EVERYONE = ["everyone", "所有人"];
/** The server's limit. */
const MENTIONS_MAX = 50;
const AT = /[@＠]/;

/** Returns accounts by name. Private names stay out of messages. @param {Chat} chat @param {Conversation} conversation */
export function candidates(chat, conversation) {
  const { members, items } = chat.thread(conversation);
  const accounts = (members ?? items.map(({ from }) => from)).filter((account) => account !== chat.me);
  return new Map(accounts.map((account) => [chat.people.publicName(account), account]));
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
 * Returns the mentions to send, and notifies the user if the room does not allow one of them.
 * @type {(text: string, chat: Chat, conversation: Conversation) => string[] | "everyone" | undefined}
 */
export function mentionsIn(text, chat, conversation) {
  if (!mayMention(text, conversation)) return undefined;
  const accounts = candidates(chat, conversation);
  const names = mentionedNames(text, [...EVERYONE, ...accounts.keys()]);
  if (names.some((name) => EVERYONE.includes(name))) {
    if (mayMentionEveryone(chat, conversation)) return "everyone";
    toast(t`Not everyone is notified, because only the owner and managers can mention everyone here.`);
  }
  const mentioned = new Set(names.flatMap((name) => accounts.get(name) ?? []));
  return mentioned.size > 0 ? [...mentioned].slice(0, MENTIONS_MAX) : undefined;
}
