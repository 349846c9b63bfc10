// Tells the writer of a room's message which of its `@words` notify nobody.

import { toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { flatten, format, type Part } from "./formatting.js";
import { EVERYONE, MENTIONS_MAX } from "./mentions.js";

/** Not in an email address or a path. */
const WORD = /(?<![\w/])[@＠]\p{L}(?:[\p{L}\p{N}_.@-]{0,62}[\p{L}\p{N}])?/gu;
const SHOWN_MAX = 3;

/** Returns the `@words` outside code and links that name no account. `accounts` is empty for an ambiguous name. */
export function strayMentions(text: string, accounts: Map<string, string>): string[] {
  const find = (part: Part): string[] => {
    if (typeof part === "string") return part.match(WORD) ?? [];
    if (part.tag !== "mention")
      return ["link", "label", "code", "pre"].includes(part.tag) ? [] : part.parts.flatMap(find);
    const word = flatten(part.parts);
    return accounts.get(word.slice(1).toLowerCase()) ? [] : [word];
  };
  return [...new Set(format(text, true, [...EVERYONE, ...accounts.keys()]).parts.flatMap(find))];
}

/** For a message that does not mention everyone. `count` is the number of accounts that it names. */
export function reportStrayMentions(text: string, accounts: Map<string, string>, count: number): void {
  const words = strayMentions(text, accounts);
  const others = words.filter((word) => !EVERYONE.includes(word.slice(1).toLowerCase()));
  const hints = [
    others.length < words.length &&
      t`Not everyone is notified, because only the owner and managers can mention everyone here.`,
    others.length > 0 &&
      t`Nobody is notified by ${others.slice(0, SHOWN_MAX).join(", ")}. Edit the message, and choose a member from the list after @.`,
    count > MENTIONS_MAX && t`Only ${MENTIONS_MAX} of the people that you have mentioned are notified.`,
  ].filter(Boolean);
  if (hints.length > 0) toast(hints.join(" "));
}
