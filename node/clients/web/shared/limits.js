// Bounds the cost of showing text that another account has written. It knows no markup syntax. No DOM.
//
// Layout is quadratic in a block's inline elements, in a run of combining marks, and in Arabic or Thai without spaces.

/** @import { Part } from "../text/formatting.js" */

/** The longest text in one block, and so in a collapsed message. Lengths are in UTF-16 code units. */
const BLOCK_LENGTH_MAX = 4000;
const COLLAPSED_LINES_MAX = 100;
const FORMATTED_LENGTH_MAX = 16_000;
const ELEMENTS_MAX = 500;
const DEPTH_MAX = 16;
/** For names and other text on one line. */
export const LABEL_LENGTH_MAX = 256;
/** Unicode's stream-safe format allows 30 marks in a row. Invisible characters do not end a run. */
const MARKS = /[\p{M}\p{Cf}]{30}(?=[\p{M}\p{Cf}])/gu;

/** Gives excess combining marks a dotted circle to sit on. @param {string} text */
export const splitMarks = (text) => text.replace(MARKS, "$&◌");

/** Returns the start of a text, without half a surrogate pair. @param {string} text @param {number} length */
const startOf = (text, length) => text.slice(0, (text.codePointAt(length - 1) ?? 0) > 0xffff ? length - 1 : length);

/** Shortens text that has no control to show the rest. @param {string} text */
export const clip = (text, length = BLOCK_LENGTH_MAX) =>
  splitMarks(text.length > length ? `${startOf(text, length)}…` : text);

/** Returns the length of the whole words in `start`, the start of a longer text. @param {string} start */
const wordsEnd = (start) => Math.max(start.lastIndexOf("\n"), start.lastIndexOf(" ")) + 1;

/** Returns the first block of a text. It ends with a line or a word, unless that would halve it. @param {string} text */
function firstBlock(text, length = BLOCK_LENGTH_MAX) {
  if (text.length <= length) return text;
  const start = startOf(text, length);
  const end = [start.lastIndexOf("\n") + 1, wordsEnd(start)].find((each) => each > length / 2);
  return start.slice(0, end);
}

/** Returns what a collapsed message shows of its text. @param {string} text */
export const collapse = (text) => firstBlock(text).split("\n", COLLAPSED_LINES_MAX).join("\n");

/** Returns the part of an expanded message that is formatted, and the rest in blocks. @param {string} text */
export function expand(text) {
  const start = firstBlock(text, FORMATTED_LENGTH_MAX);
  const blocks = [];
  for (let end = start.length; end < text.length; ) {
    const block = firstBlock(text.slice(end, end + BLOCK_LENGTH_MAX + 1));
    blocks.push(block);
    end += block.length;
  }
  return { start, blocks };
}

/** @param {Part[]} parts @returns {number} */
function countElements(parts, depth = 0) {
  if (depth > DEPTH_MAX) return Infinity;
  const nested = parts.filter((part) => typeof part !== "string");
  return nested.reduce((sum, part) => sum + (part.elements ?? 1) + countElements(part.parts, depth + 1), 0);
}

/**
 * Shortens the formatted part of a text, by half or more, until it has few enough elements. The rest stays plain.
 * @param {string} text From `collapse` or `expand`.
 * @param {boolean} isWhole Otherwise the last word stays plain, because it may be part of a link.
 * @param {(text: string) => Part[]} parse
 * @returns {{parts: Part[], rest: string}}
 */
export function formatBounded(text, isWhole, parse) {
  for (let end = isWhole ? text.length : wordsEnd(text); end > 0; ) {
    // A parser may drop the space before the rest.
    const start = text.slice(0, end).trimEnd();
    const parts = parse(start);
    const excess = countElements(parts) / ELEMENTS_MAX;
    if (excess <= 1) return { parts, rest: text.slice(start.length) };
    end = wordsEnd(text.slice(0, end / Math.max(2, excess)));
  }
  return { parts: [], rest: text };
}
