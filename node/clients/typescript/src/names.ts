// Matches the names of people and rooms by the rule of the server's directory.

import { fold } from "./fold.ts";

const WORD = /[\p{Alpha}\p{N}]+/gu;
/** Thai, Lao, Burmese, Korean, Khmer, Japanese and Chinese, which write names without spaces. */
const UNSPACED = /[\u0e00-\u0eff\u1000-\u109f\u1100-\u115f\u1780-\u17ff\u3005-\u9fff\u{20000}-\u{3ffff}]/u;

/** Without spaces a word can start anywhere, so 王小明 also has the words 小明 and 明. */
function wordsOfName(name: string): string[] {
  const words = [];
  for (const run of name.match(WORD) ?? []) {
    let offset = 0;
    let followsUnspaced = false;
    for (const character of run) {
      const isAscii = character < "\x80";
      const isUnspaced = UNSPACED.test(character);
      if (offset === 0 || isUnspaced || (followsUnspaced && isAscii)) words.push(run.slice(offset));
      followsUnspaced = isUnspaced || (followsUnspaced && !isAscii);
      offset += character.length;
    }
  }
  return words;
}

/**
 * Returns whether each word of `query` starts a word of a name, whatever its case, accents and width. A query without
 * words, such as an emoji or an empty one, matches anywhere.
 */
export function nameMatcher(query: string): (name: string) => boolean {
  const text = fold(query.trim());
  const wanted = text.match(WORD);
  return (name) => {
    if (!wanted) return !text || fold(name).includes(text);
    const words = wordsOfName(fold(name));
    return wanted.every((start) => words.some((word) => word.startsWith(start)));
  };
}
