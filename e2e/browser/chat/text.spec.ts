// Translations and message formatting have no DOM or I/O, so these tests need neither a browser nor a cluster.

import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "@playwright/test";

const directory = new URL("../../../node/edge/chat/", import.meta.url);
const read = (name: string) => readFileSync(new URL(name, directory), "utf8");
const { default: chinese } = await import(new URL("zh.js", directory).href);
const { flatten, parse, splitMentions } = await import(new URL("markup.js", directory).href);

const TRANSLATED = /(?<![\w`])t`([^`]*)`/g;
/** The page's scripts without comments. The log of protocol frames is English, and the worker has its own text. */
const scripts = readdirSync(directory)
  .filter((name) => name.endsWith(".js") && !["zh.js", "frames_view.js", "service_worker.js"].includes(name))
  .map((name) => read(name).replace(/\/\*[\s\S]*?\*\/|^\s*\/\/.*/gm, ""))
  .join("\n");

function englishStrings(): string[] {
  const inScripts = [...scripts.matchAll(TRANSLATED)].map(([, text]) => {
    let index = 0;
    return text.replace(/\$\{[^}]*\}/g, () => `{${index++}}`);
  });
  const html = read("index.html").replace(/<code>.*?<\/code>/gs, "<code></code>");
  const inHtml = [...html.matchAll(/>([^<]+)(?=<)/g), ...html.matchAll(/(?:aria-label|placeholder)="([^"]+)"/g)]
    .map(([, text]) => text.trim().replace(/\s+/g, " "))
    .filter(Boolean);
  return [...new Set([...inScripts, ...inHtml])].sort();
}

test("every string has a Chinese translation with the same placeholders, and none is left over", () => {
  expect(Object.keys(chinese).sort()).toEqual(englishStrings());
  const placeholders = (text: string) => text.match(/\{\d\}/g)?.sort();
  for (const [english, translation] of Object.entries<string>(chinese)) {
    expect(placeholders(translation), english).toEqual(placeholders(english));
    expect(translation, english).toMatch(/[\p{sc=Han}。]/u);
  }
  // A capitalised word that is followed by another, or stands alone, is text for users or one of these names.
  const names = /^(Enter|Escape|Tab|Files|Notification|Python|Go|Rust)$/;
  const untranslated = scripts.replace(TRANSLATED, "").match(/(?<=["`])[A-Z][a-z]+(?=["`…]|[ .:])[^"`\n]*/g) ?? [];
  expect(untranslated.filter((text) => !names.test(text))).toEqual([]);
});

type Part = string | { tag: string; parts: Part[] };
const show = (parts: Part[]): string =>
  parts.map((part) => (typeof part === "string" ? part : `‹${part.tag} ${show(part.parts)}›`)).join("");

test("links end where their sentence goes on, and only paired markers format", () => {
  for (const expected of [
    "请看‹link https://example.com/a›，很不错。",
    "请看‹link https://example.com›很不错",
    "「‹link https://ja.example/wiki/東京›」です",
    "(see ‹link https://example.com/a_(b)›)",
    "[‹link https://example.com/a_b_c?d=[1]›], ‹link http://example.com›.",
    "javascript:alert(1) http://bank.example@example.com",
    "2*3*4, a_b_c, * item *, __init__ and ¯\\_(ツ)_/¯",
  ]) {
    expect(show(parse(expected.replace(/‹link |›/g, "")))).toBe(expected);
  }
  expect(show(parse("**a _b_ http://c.example** 很*好*啊 ~~d~~ `**e**`\n```js\n<f>\n```\ng"))).toBe(
    "‹strong a ‹em b› ‹link http://c.example›› 很‹em 好›啊 ‹s d› ‹code **e**›\n‹pre <f>›g",
  );
  expect(splitMentions("@al (x), @al, @alice, a@al @李雷你好", ["al", "al (x)", "李雷"])).toEqual([
    ...["", "al (x)", ", ", "al", ", @alice, a@al ", "李雷", "你好"],
  ]);
});

test("formatting drops nothing but its markers", () => {
  const pieces = ["*", "**", "_", "~~", "`", " ", "1", "好", "，", "(", ")", ".", "http://b.example", "\n", "```"];
  const unmarked = (text: string) => text.replace(/[*_~`\n]/g, "");
  let seed = 1;
  const next = () => {
    seed = (seed * 48271) % 2147483647;
    return pieces[seed % pieces.length];
  };
  for (let round = 0; round < 5000; round++) {
    // A code block also drops the name of its language.
    const text = Array.from({ length: 12 }, next).join("");
    if (/```[\w+-]+\n/.test(text)) continue;
    if (unmarked(flatten(parse(text))) !== unmarked(text)) throw new Error(JSON.stringify(text));
  }
});
