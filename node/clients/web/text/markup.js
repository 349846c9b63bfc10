// Parses Markdown with markdown-it, and converts its tokens to a tree of strings. Its HTML renderer is not used. No DOM.

import { flatten } from "./formatting.js";
import MarkdownIt from "../vendor/markdown-it.js";

/** @import { Part } from "./formatting.js" */
/** @import { StateBlock, StateInline, Token } from "../vendor/markdown-it.js" */

/** The parser drops deeper blocks, and has no limit for emphasis. Such a text stays plain. */
const NESTING_MAX = 20;
/** The parser fills up short table rows, so a few kilobytes could become a million cells. */
const ADDED_CELLS_MAX = 500;
/** What markup_view.js creates for a code block and for a table. */
const [CODE_ELEMENTS, TABLE_ELEMENTS] = [6, 2];

const CJK = "[\\p{scx=Han}\\p{scx=Hira}\\p{scx=Kana}\\p{scx=Hang}！（），：；？]";
/** Not brackets, or punctuation outside ASCII, because Chinese and Japanese put no space after it. */
const IN_URL = "[!#-'*-;=?-Z\\\\^_a-z|~\\p{L}\\p{N}\\p{M}]";
/** A URL after its scheme: a host that runs into CJK text, or everything up to an unpaired bracket. */
const URL_REST = new RegExp(
  `://(?:[\\w.:-]+\\.[\\w:]+(?=${CJK})|(?:${IN_URL}|\\(${IN_URL}*\\)|\\[${IN_URL}*\\]|\\{${IN_URL}*\\})+)`,
  "uy",
);
const HAS_CJK = new RegExp(CJK, "u");
/** Text in a chat: 2*3*4, __init__, the "!" that ends a word, and a backslash with the marker that it disarms. */
const LITERAL = /(?<=\w)\*(?=\w)|__+|(?<=[\p{L}\p{N}!])!|\\[*_~`[\]\\]/uy;
const LANGUAGE = /^[\w+#.-]{0,20}$/;
/** A line that starts a block must also match its pattern here, so that `>5`, `+ 1` and `******` stay text. */
const BLOCK_STARTS = {
  blockquote: /^>[ \t]+\S/,
  fence: /^(?:```|~~~+\w*$)/,
  heading: /^#+[ \t](?!.*\s#+$)\s*[^\s#]/,
  hr: /^-{3,}$/,
  list: /^(?:[-*]|\d+[.)])[ \t][-*\s]*[^-*\s]/,
};

/** A user name can pose as the host. @param {string} url */
function isSafe(url) {
  if (!/^https?:\/\//i.test(url) || !URL.canParse(url)) return false;
  const { username, password } = new URL(url);
  return !username && !password;
}

/** @param {RegExp} pattern @param {StateInline} state */
function matchAt(pattern, { src, pos }) {
  pattern.lastIndex = pos;
  return pattern.exec(src)?.[0] ?? "";
}

/** Replaces markdown-it's rule, which takes the rest of a Chinese sentence for part of a URL. @type {(state: StateInline, isSilent: boolean) => boolean} */
function bareUrl(state, isSilent) {
  if (isSilent || state.linkLevel > 0 || !state.src.startsWith("://", state.pos)) return false;
  const [scheme] = /\bhttps?$/i.exec(state.pending.slice(-6)) ?? [];
  const rest = scheme ? matchAt(URL_REST, state) : "";
  if (!scheme || !rest) return false;
  let end = rest.length;
  while (".,;:!?'*~".includes(rest.charAt(end - 1))) end--;
  const url = scheme + rest.slice(0, end);
  state.pos += end;
  state.pending = state.pending.slice(0, -scheme.length);
  state.push(isSafe(url) ? "url" : "text", "", 0).content = url;
  return true;
}

/** @type {(state: StateInline, isSilent: boolean) => boolean} */
function literal(state, isSilent) {
  const text = "*_!\\".includes(state.src.charAt(state.pos)) ? matchAt(LITERAL, state) : "";
  if (!isSilent) state.pending += text;
  state.pos += text.length;
  return text !== "";
}

const parser = new MarkdownIt({ html: false, maxNesting: NESTING_MAX });
// These would hide or change text that was not meant as Markdown. Without `newline`, lines and indentation stay.
parser.disable(["code", "lheading", "reference", "entity", "autolink", "newline", "escape"]);
parser.inline.ruler.at("linkify", bareUrl);
parser.inline.ruler.before("escape", "literal", literal);
Object.assign(parser, { validateLink: isSafe, normalizeLink: String });

// Only `[label](http…)` is a link, so `handlers[0]()` stays text, and so does a title. The URL is not unescaped.
const { helpers } = parser;
parser.helpers = {
  parseLinkLabel(state, ...rest) {
    const end = helpers.parseLinkLabel(state, ...rest);
    return state.src.slice(end, end + 6).toLowerCase() === "](http" ? end : -1;
  },
  parseLinkDestination(text, start, max) {
    const found = helpers.parseLinkDestination(text, start, max);
    return { ...found, str: text.slice(start, found.pos) };
  },
  parseLinkTitle: () => helpers.parseLinkTitle("", 0, 0),
};

/** Returns a line without the markers of the blocks around it. @param {StateBlock} state @param {number} line */
const lineOf = ({ src, bMarks, eMarks, tShift }, line) =>
  src.slice((bMarks[line] ?? 0) + (tShift[line] ?? 0), eMarks[line]).trimEnd();

/**
 * @param {string} name One of markdown-it's block rules.
 * @param {(state: StateBlock, start: number, end: number, isSilent: boolean) => number} limit Returns the line before which the block must end.
 */
function restrict(name, limit) {
  const { ruler } = parser.block;
  for (const { fn: rule, alt } of ruler.__rules__.filter((each) => each.name === name)) {
    /** @type {typeof rule} */
    const restricted = (state, start, end, isSilent) => {
      const last = rule(state, start, end, true) ? limit(state, start, end, isSilent) : start;
      return last > start && (isSilent || rule(state, start, last, false));
    };
    ruler.at(name, restricted, { alt });
  }
}

// A quote has only its marked lines. CommonMark would add the reply below it.
restrict("blockquote", (state, start, end, isSilent) => {
  /** @param {number} line */
  const isQuoted = (line) =>
    state.sCount[line] === state.sCount[start] && lineOf(state, line).slice(0, 2).trim() === ">";
  let line = start + 1;
  while (!isSilent && line < end && isQuoted(line)) line++;
  return line;
});
restrict("list", (state, start, end) => (state.env.isDiff && lineOf(state, start).startsWith("-") ? start : end));
for (const [name, pattern] of Object.entries(BLOCK_STARTS)) {
  restrict(name, (state, start, end) => (pattern.test(lineOf(state, start)) ? end : start));
}

/** @param {string} row */
function countCells(row) {
  const cells = row.trim().replaceAll("\\|", "x").split("|");
  return cells.length - Number(cells[0] === "") - Number(cells.at(-1) === "");
}

// A row with more cells than the header ends the table, which would drop them. Tables use the terminators of quotes.
restrict("table", (state, start, end) => {
  state.env.columns = countCells(lineOf(state, start));
  return end;
});
parser.block.ruler.push(
  "long_row",
  (state, line) => state.parentType === "table" && countCells(lineOf(state, line)) > Number(state.env.columns),
  { alt: ["blockquote"] },
);

parser.inline.State = class extends parser.inline.State {
  /** CommonMark needs a space after `**注意：**`, which CJK text does not have. @type {StateInline["scanDelims"]} */
  scanDelims(start, canSplitWord) {
    const found = super.scanDelims(start, canSplitWord);
    const [before, after] = [this.src.charAt(start - 1), this.src.charAt(start + found.length)];
    // Paths, patterns and formulas open no emphasis: a/_b_, *.js, count(*) and 2**3.
    if (before === "/" || after === "/" || (after === "." && found.length === 1)) return { ...found, can_open: false };
    if (!canSplitWord || !HAS_CJK.test(before + after))
      return { ...found, can_open: found.can_open && !found.can_close };
    return { ...found, can_open: after.trim() !== "", can_close: before.trim() !== "" };
  }
};

/** A label is never clickable. The link after it shows the host, in Punycode. @type {(label: Part[], url: string) => Part[]} */
function labelledLink(label, url) {
  if (flatten(label) === url) return [{ tag: "link", value: url, parts: [url] }];
  return [{ tag: "label", parts: label }, " (", { tag: "link", value: url, parts: [new URL(url).host] }, ")"];
}

/** Returns the parts for a token, or for the opening one of a pair. @type {(token: Token, parts: Part[]) => Part[]} */
function convert(token, parts) {
  const { type, tag, content, info, block: isBlock } = token;
  if (type === "inline") return toParts(token.children ?? []);
  if (type === "paragraph_open") return parts;
  if (type === "text") return [content];
  if (type === "url") return labelledLink([content], content);
  if (type === "link_open") return labelledLink(parts, String(token.attrGet("href")));
  // Loading a picture would tell its server who is reading.
  if (type === "image") return labelledLink([content], String(token.attrGet("src")));
  if (type === "code_inline") return [{ tag, parts: [content] }];
  if (type === "fence") {
    const [value, code] = LANGUAGE.test(info.trim()) ? [info.trim(), content] : ["", `${info}\n${content}`];
    return [{ tag: "pre", parts: [code.replace(/\n$/, "")], value, isBlock, elements: CODE_ELEMENTS }];
  }
  const value = info || String(token.attrGet("style") ?? "").replace("text-align:", "");
  return [{ tag, parts, value, isBlock, elements: tag === "table" ? TABLE_ELEMENTS : 1 }];
}

/** @param {Token[]} tokens @returns {Part[]} */
function toParts(tokens) {
  /** @type {{token: Token, before: Part[]}[]} */
  const open = [];
  /** @type {Part[]} */
  let parts = [];
  for (const [index, token] of tokens.entries()) {
    // Paragraphs are text, so that a plain remainder continues the last one.
    if (token.type === "paragraph_open" && tokens[index - 1]?.type === "paragraph_close") parts.push("\n\n");
    if (token.nesting > 0) {
      open.push({ token, before: parts });
      parts = [];
      continue;
    }
    const pair = token.nesting < 0 ? open.pop() : undefined;
    const converted = pair ? convert(pair.token, parts) : convert(token, []);
    parts = pair?.before ?? parts;
    for (const part of converted) if (part) parts.push(part);
  }
  return parts;
}

/**
 * Every link is to an HTTP or HTTPS URL, and its text is that URL or its host.
 * @param {string} text The caller limits its length.
 * @returns {Part[]}
 */
export function parse(text) {
  // Beside a line with a plus, outside code, a minus is a sign and not a bullet.
  const isDiff =
    text.includes("+") && text.split("```").some((part, index) => index % 2 === 0 && /^[> \t]*\+[ \t]/m.test(part));
  const tokens = parser.parse(text, { tableCellBudget: ADDED_CELLS_MAX, isDiff });
  /** @param {Token} token @returns {boolean} */
  const isTooDeep = ({ level, children }) => level >= NESTING_MAX - 1 || Boolean(children?.some(isTooDeep));
  // A message such as "---" has only markers.
  return tokens.some(({ content }) => content) && !tokens.some(isTooDeep) ? toParts(tokens) : [text];
}
