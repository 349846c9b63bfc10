// Brings a text into the form in which searches compare it, as the server does.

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
export function fold(text: string): string {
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
