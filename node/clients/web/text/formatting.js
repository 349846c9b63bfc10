// A message's text as a tree of strings, never HTML. The view and the composer's mentions both use it. No DOM.

import { late } from "../shared/late.js";
import { expand, formatBounded } from "../shared/limits.js";

/**
 * @typedef {object} Markup
 * @property {string} tag `mention`, `block` (of plain text), `link`, `label` (of a link), `pre`, or the name of an HTML element.
 * @property {Part[]} parts
 * @property {string} [value] A link's URL, a code block's language, a list item's number or a cell's alignment.
 * @property {boolean} [isBlock]
 * @property {number} [elements] How many the view creates for it. Default: 1.
 */
/** @typedef {string | Markup} Part */

/** Text without these needs no parser. */
const MAY_HAVE_MARKUP = /[*_~`|]|:\/\/|\]\(|^ *(?:[#>-]|\d+[.)])/m;

/** The composer puts a backslash before these in a mentioned name. */
const MARKERS = "*_~`[|";

export const markup = late(() => import("./markup_view.js"));

/** Until the parser has arrived, the text stays plain. @param {string} text @returns {Part[]} */
export const parse = (text) => (MAY_HAVE_MARKUP.test(text) && markup.get()?.parse(text)) || [text];

/** Returns a promise if `parse` needs the parser for this text, and does not have it yet. @param {string} text */
export const awaitedParser = (text) => (MAY_HAVE_MARKUP.test(text) && !markup.get() ? markup.load() : undefined);

/** Returns the text without its formatting. @param {Part[]} parts @returns {string} */
export const flatten = (parts) =>
  parts
    .map((part) => {
      if (typeof part === "string") return part;
      const number = part.tag === "li" && part.value ? `${part.value}. ` : "";
      return part.isBlock ? `\n${number}${flatten(part.parts)}\n` : flatten(part.parts);
    })
    .join("");

/** @param {string} name */
const withoutEscapes = (name) => [...MARKERS].reduce((text, mark) => text.replaceAll(`\\${mark}`, mark), name);

/** Matches `@name` in any case, with the longest name that fits, but not in `a@b` or `a.example/@b`. @param {string[]} names */
function mentionPattern(names) {
  const escaped = names
    .filter(Boolean)
    .sort((one, other) => other.length - one.length)
    .map((name) =>
      name.replace(
        /[!-/:-@[-`{-~]/g,
        (mark) => `${MARKERS.includes(mark) ? "\\\\?" : ""}\\x${mark.charCodeAt(0).toString(16)}`,
      ),
    );
  return new RegExp(`([@＠](?<!\\w.|\\w\\.\\w{2,20}/[!-~]{0,100}.)(?:${escaped.join("|") || "(?!)"}))(?!\\w)`, "iu");
}

/**
 * Returns the parts of a text within the display limits, with a `mention` for each `@name` outside code and links.
 * @param {string} text
 * @param {boolean} isWhole Whether it is not just the start of the message.
 * @param {string[]} names
 */
export function format(text, isWhole, names) {
  const pattern = mentionPattern(names);
  /** @type {(part: Part) => Part | Part[]} */
  const mark = (part) => {
    if (typeof part === "string") {
      return part
        .split(pattern)
        .map((text, index) => (index % 2 ? { tag: "mention", parts: [withoutEscapes(text)] } : text));
    }
    return ["link", "label", "code", "pre"].includes(part.tag) ? part : { ...part, parts: part.parts.flatMap(mark) };
  };
  const { start, blocks } = expand(text);
  return { ...formatBounded(start, isWhole && blocks.length === 0, (each) => parse(each).flatMap(mark)), blocks };
}

/** Returns those of the names that the expanded text shows as mentions. @param {string} text @param {string[]} names */
export function mentionedNames(text, names) {
  /** @param {string} name */
  const fold = (name) => name.replaceAll("\\", "").toLowerCase().toUpperCase();
  /** @type {(part: Part) => string | string[]} */
  const find = (part) => {
    if (typeof part === "string") return [];
    return part.tag === "mention" ? fold(flatten(part.parts).slice(1)) : part.parts.flatMap(find);
  };
  const found = new Set(format(text, true, names).parts.flatMap(find));
  return names.filter((name) => found.has(fold(name)));
}
