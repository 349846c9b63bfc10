// The part of a found message that a search result shows. No DOM.

import { EXCERPT_LENGTH, excerpt } from "../shared/format.js";
import { flatten, parse } from "../text/formatting.js";

const CONTEXT_CHARACTERS = 12;

/**
 * Returns the text before the first match, the match and the text after it, from the message's text or else from its
 * file's name. Only the match's surroundings are parsed.
 */
export function around(message: { text?: string; attachment?: { name: string } }, wanted: string): string[] {
  const pattern = new RegExp(wanted.replace(/[^\w\s\P{ASCII}]/gu, "\\$&"), "i");
  const source = message.text ?? "";
  const index = Math.max(0, source.search(pattern));
  const near = source.slice(Math.max(0, index - EXCERPT_LENGTH), index + wanted.length + EXCERPT_LENGTH);
  for (const text of [flatten(parse(near)), message.attachment?.name.slice(0, 2 * EXCERPT_LENGTH) ?? ""]) {
    const match = pattern.exec(text);
    if (!match) continue;
    const before = [...text.slice(0, match.index)];
    const start = before.length > CONTEXT_CHARACTERS ? "…" : "";
    return [start + before.slice(-CONTEXT_CHARACTERS).join(""), match[0], text.slice(match.index + match[0].length)];
  }
  return [excerpt(message)];
}
