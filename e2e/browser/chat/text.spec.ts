// Translations and message formatting have no DOM or I/O, so these tests need neither a browser nor a cluster.

import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "@playwright/test";

const directory = new URL("../../../node/clients/web/", import.meta.url);
const read = (name: string) => readFileSync(new URL(name, directory), "utf8");
const { default: chinese } = await import(new URL("shared/zh.js", directory).href);
const { flatten, format, markup, mentionedNames, parse } = await import(new URL("text/formatting.js", directory).href);
await markup.load();

const TRANSLATED = /(?<![\w`])t`([^`]*)`/g;
/** The page's scripts without comments. The log of protocol frames is English, and the worker has its own text. */
const scripts = readdirSync(directory, { recursive: true, encoding: "utf8" })
  .filter((name) => /\.[jt]s$/.test(name) && !/^(dist|vendor)\//.test(name))
  .filter((name) => !["shared/zh.js", "demo/frames_view.js", "service_worker.js"].includes(name))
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
  const placeholders = (text: string) =>
    text
      .match(/\{\d\}/g)
      ?.sort()
      .join();
  const pairs = Object.entries<string>(chinese);
  expect(pairs.filter(([english, translation]) => placeholders(translation) !== placeholders(english))).toEqual([]);
  expect(pairs.filter(([, translation]) => !/[\p{sc=Han}。]/u.test(translation))).toEqual([]);
  // A capitalised word that is followed by another, or stands alone, is text for users or one of these names.
  const names = /^(Enter|Escape|Tab|Files|Notification|Python|Go|Rust|Bearer \S+)$/;
  const untranslated = scripts.replace(TRANSLATED, "").match(/(?<=["`])[A-Z][a-z]+(?=["`…]|[ .:])[^"`\n]*/g) ?? [];
  expect(untranslated.filter((text) => !names.test(text))).toEqual([]);
});

type Part = string | { tag: string; isBlock?: boolean; value?: string; parts: Part[] };
const show = (parts: Part[]): string =>
  parts.map((part) => (typeof part === "string" ? part : `‹${part.tag} ${show(part.parts)}›`)).join("");

test("a search result shows the name of a file", async () => {
  const { around } = await import(new URL("conversations/snippet.ts", directory).href);
  const attachment = { name: "_q3_budget.xlsx" };
  for (const text of [undefined, "see this"]) {
    expect(around({ text, attachment }, "BUDGET")).toEqual(["_q3_", "budget", ".xlsx"]);
  }
  expect(around({ attachment }, "xlsx q3")).toEqual([attachment.name]);
});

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
    "‹strong a ‹em b› ‹link http://c.example›› 很‹em 好›啊 ‹s d› ‹code **e**›‹pre <f>›g",
  );
  expect(show(format("@al (x), @al, @alice, a@al @李雷你好", true, ["al", "al (x)", "李雷"]).parts)).toBe(
    "‹mention @al (x)›, ‹mention @al›, @alice, a@al ‹mention @李雷›你好",
  );
});

test("Markdown has blocks, a link shows its host, and other text stays as it was written", () => {
  for (const [source, expected = source] of [
    ["## a\n> b\n\n- c\n  1. d\n\ne\n\nf", "‹h2 a›‹blockquote b›‹ul ‹li c‹ol ‹li d››››e\n\nf"],
    ["| a | b |\n|---|--:|\n| 1 |", "‹table ‹thead ‹tr ‹th a›‹th b›››‹tbody ‹tr ‹td 1›‹td ››››"],
    ["**注意：**不要", "‹strong 注意：›不要"],
    ["[http://bank.example](http://evil.example/a)", "‹label http://bank.example› (‹link evil.example›)"],
    ["[bank](http://b\u0430nk.example)", "‹label bank› (‹link xn--bnk-6cd.example›)"],
    ["[http://a.example](http://a.example)", "‹link http://a.example›"],
    ["![cat](http://a.example/cat.png)", "‹label cat› (‹link a.example›)"],
    ["[a](javascript:alert(1)) [b](data:image/png;base64,AA) [c](//a.example) [d](/chat) ![e](blob:x)"],
    ["[a](http://bank.example@evil.example)"],
    ["<b>a</b> &amp; *\n    indented\n[note]: hidden\n==="],
    [String.raw`\\files\team\_release C:\Users\me\.ssh C:\*.a D:\*.b \_a\_`],
    [">5 errors today\n>_<\n>>> 1\n******\n# press #"],
    ["- old line\n+ new line"],
    ["src/*/a/*.js *.a,*.b count(*), sum(*) 2**3**4 handlers[0]() a/_b_"],
    ["> a\n>\n> b\n>5\nc", "‹blockquote a\n\nb›>5\nc"],
    ["- a\n```\n+ b\n```", "‹ul ‹li a››‹pre + b›"],
    ["```first line\nb\n```", "‹pre first line\nb›"],
    ["|a|\n|-|\n|b|c|", "‹table ‹thead ‹tr ‹th a››››|b|c|"],
    ["+"],
    ["#"],
  ]) {
    expect(show(parse(source))).toBe(expected);
  }
  expect(flatten(parse("3. a\n7. b")).replace(/\s+/g, " ")).toBe(" 3. a 7. b ");
  for (const deep of [`a\n${"> ".repeat(30)}b`, `a\n${"- ".repeat(30)}b`, `${"*".repeat(7000)}a${"*".repeat(7000)}`]) {
    expect(parse(deep)).toEqual([deep]);
  }
});

test("only a visible mention names an account", () => {
  const names = ["everyone", "maya", "a*b*"];
  for (const text of [
    "@maya",
    "@Maya",
    "＠MAYA",
    "**@maya**",
    "> @maya",
    "| a |\n|-|\n| @maya |",
    "`a` @maya",
    '[a](http://a.example "@maya")',
    "| a |\n|-|\n| b | @maya |",
  ]) {
    expect(mentionedNames(text, names), text).toEqual(["maya"]);
  }
  expect(mentionedNames("@a\\*b\\* @Everyone", names)).toEqual(["everyone", "a*b*"]);
  for (const text of [
    "`@everyone`",
    "```\n@everyone\n```",
    "``` @everyone\nunclosed @maya",
    "https://example.org/@maya/post",
    "example.org/a/@maya",
    "[@maya](http://a.example) [a](http://a.example/@maya) ![@maya](http://a.example)",
    "me@maya.example @mayas",
    `${"word ".repeat(4000)}@maya`,
  ]) {
    expect(mentionedNames(text, names), text.slice(0, 80)).toEqual([]);
  }
});

/** Returns a pattern for the source of these parts, without white space. Each element accounts for only its own marks. */
function sourceOf(parts: Part[], tags: string[] = []): string {
  const quotes = tags.includes("blockquote") ? ">*" : "";
  const exact = (text = "") =>
    text
      .replace(/[^\w\s]/g, (mark) => (mark === "|" && tags.includes("table") ? "\\\\?\\|" : `\\${mark}`))
      .replace(/\s+/g, (space) => (space.includes("\n") || tags.includes("code") ? quotes : ""));
  const isLabel = (part?: Part) => typeof part === "object" && part.tag === "label";
  const sources = parts.map((part, index) => {
    if (typeof part === "string") return exact(part);
    const [{ tag }, inner, value] = [part, sourceOf(part.parts, [...tags, part.tag]), exact(part.value)];
    const fence = "(?:`{3,}|~{3,})";
    const marked: Record<string, string> = {
      em: `[*_]${inner}[*_]`,
      strong: `\\*\\*${inner}\\*\\*`,
      s: `~~${inner}~~`,
      code: `\`+${quotes}${inner}${quotes}\`+`,
      label: `!?\\[${inner}\\]`,
      link: isLabel(parts[index - 2]) ? value + quotes : `(?:${value}|!?\\[${value}\\]\\(${value}${quotes}\\))`,
      pre: `${fence}${value}${quotes}${inner}${quotes}${fence}?`,
      blockquote: `>+${inner}>*`,
      li: `${value ? `${value}[.)]` : "[-*]"}${inner}`,
      hr: "-{3,}",
      thead: `${inner}[-:|]+`,
      tr: `\\|?${inner}`,
      th: `${inner}\\|?`,
      td: `${inner}\\|?`,
    };
    const source = /^h\d$/.test(tag) ? `#{${tag[1]}}${inner}` : (marked[tag] ?? inner);
    return part.isBlock ? quotes + source + quotes : source;
  });
  return sources.join("");
}

test("text loses no character except the marks of formatting that was applied", () => {
  const blocks = ["> ", "- ", "+ ", "1. ", "# ", "---\n", "```", "|a|\n|-|\n|"].map((start) => `\n${start}`);
  const inline = [
    "**",
    "~~",
    " *a",
    " **a",
    " ~~a",
    "&amp;",
    "http://b.example",
    "[a](",
    "[a](http://b.example",
    ' "a")',
    "[a]()",
  ];
  const pieces = [..."!\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~ \t\n\n01a好，", ...blocks, ...inline];
  const seen = new Set<string>();
  let seed = 1;
  const next = () => {
    seed = (seed * 48271) % 2147483647;
    return pieces[seed % pieces.length];
  };
  for (let round = 0; round < (process.env.TIM_TEST_FULL ? 100_000 : 3000); round++) {
    const text = Array.from({ length: 12 }, next).join("");
    const parts = parse(text);
    for (const [, tag] of show(parts).matchAll(/‹(\w+)/g)) seen.add(tag);
    if (!new RegExp(`^${sourceOf(parts)}$`).test(text.replace(/\s/g, "")))
      throw new Error(JSON.stringify([text, show(parts)]));
  }
  expect([...seen]).toEqual(
    expect.arrayContaining("em strong s code label link pre blockquote ul ol hr h1 td".split(" ")),
  );
});
