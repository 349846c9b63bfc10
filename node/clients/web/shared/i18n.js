// The page's language, which follows the browser. The English text is the key of its translation.

import { textKey } from "./text_key.js";

const preferred = globalThis.navigator?.languages?.find((tag) => /^(en|zh)\b/i.test(tag));
export const language = preferred?.toLowerCase().startsWith("zh") ? "zh-Hans" : "en";

/** By `textKey`, which the generator applies to the file. @type {Map<string, string>} */
const translations = new Map(language === "en" ? [] : Object.entries((await import("./zh.js")).default));

/** @param {string} english */
const translationOf = (english) => (translations.size > 0 ? translations.get(textKey(english)) : undefined);

/**
 * Translates a template literal. In the key and its translation, the values are `{0}`, `{1}` and so on.
 * @param {TemplateStringsArray} parts
 * @param {...(string | number)} values
 */
export function t(parts, ...values) {
  const key = parts.reduce((text, part, index) => `${text}{${index - 1}}${part}`);
  return (translationOf(key) ?? key).replace(/\{(\d)\}/g, (_, index) => String(values[index]));
}

/** Translates index.html. Call it before any user's text is in the document. */
export function translateDocument() {
  document.documentElement.lang = language;
  if (translations.size === 0) return;
  /** @param {string} text */
  const translate = (text) => translationOf(text.trim().replace(/\s+/g, " ")) ?? text;
  for (const root of [document, ...[...document.querySelectorAll("template")].map(({ content }) => content)]) {
    for (const each of root.querySelectorAll(":not([translate=no])")) {
      for (const node of each.childNodes) if (node instanceof Text) node.data = translate(node.data);
      for (const name of ["aria-label", "placeholder"]) {
        const attribute = each.getAttributeNode(name);
        if (attribute) attribute.value = translate(attribute.value);
      }
    }
  }
}
