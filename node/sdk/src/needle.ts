// The rule by which a search matches a message. The server has the same one, and both must pass test/search_vectors.json.

/** Further words are ignored, because each costs a pass over the text. */
const WORDS_MAX = 16;

/** Accents, the optional vowel points of Hebrew and Arabic, invisible characters and variation selectors. */
const IGNORED =
  /[\u0300-\u036f\u0591-\u05bd\u05bf\u05c1\u05c2\u05c7\u064b-\u065f\u0670]|[\ufe00-\ufe0f]|[\u0640\xad\u200b-\u200f\u2060\ufeff]/g;
const LETTERS: Record<string, string> = { ß: "ss", æ: "ae", œ: "oe", ς: "σ", ı: "i", ø: "o", ł: "l", đ: "d" };

/** Decomposes each character by itself, except two ligatures that are whole phrases. */
const fold = (text: string) =>
  text
    .replace(/[\xa0-\ufdf9\ufdfc-\u{10ffff}]/gu, (character) => character.normalize("NFKD"))
    .toLowerCase()
    .replace(IGNORED, "")
    .replace(/[\u2018-\u201b\u02bc]/g, "'")
    .replace(/[\u201c-\u201f]/g, '"')
    .replace(/[\u2010-\u2015\u2212]/g, "-")
    .replace(/[ßæœςıøłđ]/g, (letter) => LETTERS[letter] ?? letter);

/** Returns whether a message has each word of `query` in its text or its file's name. Without words, it matches literally. */
export function matcher(query: string): (message: { text?: string; attachment?: { name: string } }) => boolean {
  const words = (fold(query).match(/[^ \t\n\f\r]+/g) ?? []).slice(0, WORDS_MAX);
  return ({ text = "", attachment }) => {
    const texts = [text, attachment?.name ?? ""];
    if (words.length === 0) return texts.some((one) => one.includes(query));
    const folded = texts.map(fold);
    return words.every((word) => folded.some((one) => one.includes(word)));
  };
}
