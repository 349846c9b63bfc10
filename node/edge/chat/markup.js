// Finds the formatting, links and mentions in a message's text. It returns a tree of strings, never HTML. No DOM.

/** @typedef {string | {tag: "pre" | "code" | "link" | "mention" | "strong" | "em" | "s", parts: Part[]}} Part */

/** A span is short and on one line, which keeps the search linear. @param {string} marker @param {string} name */
const span = (marker, name) => `(?<![\\w\\\\*~])${marker}(?<${name}>[^\\s*~_](?:.{0,500}?\\S)??)${marker}(?![\\w*~])`;
const TOKEN = new RegExp(
  [
    "```(?:[\\w+-]{0,20}\\n)?(?<pre>[^]+?)\\n?```\\n?",
    "`(?<code>[^`\\n]+)`",
    // Punctuation outside ASCII ends a link, because Chinese and Japanese put no space after it.
    "(?<link>\\bhttps?://[!#-;=?-_a-~\\p{L}\\p{N}\\p{M}]+)",
    span("\\*\\*", "strong"),
    span("~~", "s"),
    span("\\*", "em"),
    span("_", "em2"),
  ].join("|"),
  "giu",
);
const HOST_BEFORE_CJK = /^\w+:\/\/[\w.:-]+\.[\w:]+(?=[\p{sc=Han}\p{sc=Hira}\p{sc=Kana}\p{sc=Hang}])/u;
const OPENING = new Map([
  [")", "("],
  ["]", "["],
  ["}", "{"],
]);

/** Drops what belongs to the sentence: from a bracket that the link has not opened, and final punctuation. @param {string} text */
function trimLink(text) {
  const link = HOST_BEFORE_CJK.exec(text)?.[0] ?? text;
  const open = [];
  let end = 0;
  for (; end < link.length; end++) {
    const character = link.charAt(end);
    if ("([{".includes(character)) open.push(character);
    else if (OPENING.has(character) && open.pop() !== OPENING.get(character)) break;
  }
  while (".,;:!?'*".includes(link.charAt(end - 1))) end--;
  return link.slice(0, end);
}

/** A user name can pose as the host. @param {string} link */
const isSafe = (link) => URL.canParse(link) && !new URL(link).username && !new URL(link).password;

/**
 * Parses a subset of Markdown. A link's text is always its target, which is HTTP or HTTPS.
 * @param {string} text The caller limits its length.
 * @returns {Part[]}
 */
export function parse(text) {
  /** @type {Part[]} */
  const parts = [];
  let end = 0;
  for (const { 0: match, index, groups = {} } of text.matchAll(TOKEN)) {
    const { pre, code, link, strong, s, em = groups.em2 } = groups;
    const target = link && trimLink(link);
    if (target && !isSafe(target)) continue;
    parts.push(text.slice(end, index));
    end = index + (target ?? match).length;
    if (target) parts.push({ tag: "link", parts: [target] });
    else if (pre ?? code) parts.push({ tag: pre ? "pre" : "code", parts: [pre ?? code ?? ""] });
    else parts.push({ tag: strong ? "strong" : s ? "s" : "em", parts: parse(strong ?? s ?? em ?? "") });
  }
  return [...parts, text.slice(end)].filter(Boolean);
}

/** Returns the text without its formatting. @param {Part[]} parts @returns {string} */
export const flatten = (parts) => parts.map((part) => (typeof part === "string" ? part : flatten(part.parts))).join("");

/** Matches `@name` with the longest name that fits. @param {string[]} names */
function mentionPattern(names) {
  const escaped = names
    .filter(Boolean)
    .sort((one, other) => other.length - one.length)
    .map((name) => name.replace(/[^\w\s\P{ASCII}]/gu, "\\$&"));
  return new RegExp(`(?<!\\w)@(${escaped.join("|") || "(?!)"})(?!\\w)`);
}

/** Splits text at each `@name`. The odd items are the names. @param {string} text @param {string[]} names */
export const splitMentions = (text, names) => text.split(mentionPattern(names));

/** Turns each `@name` outside code and links into a part. @param {Part[]} parts @param {string[]} names */
export function markMentions(parts, names) {
  const pattern = mentionPattern(names);
  /** @type {(part: Part) => Part | Part[]} */
  const mark = (part) => {
    if (typeof part === "string") {
      return part.split(pattern).map((text, index) => (index % 2 ? { tag: "mention", parts: [`@${text}`] } : text));
    }
    return ["link", "code", "pre"].includes(part.tag) ? part : { ...part, parts: part.parts.flatMap(mark) };
  };
  return parts.flatMap(mark);
}
