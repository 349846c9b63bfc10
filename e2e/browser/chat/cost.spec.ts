// The cost of showing another account's text, counted on a stand-in for the DOM. It needs neither a browser nor a cluster.

import { expect, test } from "@playwright/test";

const load = (name: string) => import(new URL(`../../../node/clients/web/${name}`, import.meta.url).href);
const { attachments, messageView } = await load("thread/message_view.js");
const { markup } = await load("text/formatting.js");
const { textView } = await load("text/text_view.js");
const { element, render, setText } = await load("shared/dom.js");
const { around } = await load("conversations/snippet.ts");
await Promise.all([attachments.load(), markup.load()]);

/** `scanned` counts the characters that are given to regular expressions or serialised. */
const cost = { nodes: 0, scanned: 0 };

class FakeNode extends EventTarget {
  children: FakeNode[] = [];
  parent?: FakeNode;
  className = "";
  classList = { toggle() {} };
  dataset = {};

  constructor(readonly data = "") {
    super();
    cost.nodes++;
  }

  get textContent(): string {
    return this.data + this.children.map((child) => child.textContent).join("");
  }

  set textContent(text) {
    this.replaceChildren(text);
  }

  get all(): FakeNode[] {
    return [this, ...this.children.flatMap((child) => child.all)];
  }

  append(...children: (FakeNode | string)[]): void {
    for (const child of children) {
      this.children.push(Object.assign(typeof child === "string" ? new FakeNode(child) : child, { parent: this }));
    }
  }

  /** The order does not affect the cost. */
  insertBefore(child: FakeNode): FakeNode {
    if (child.parent !== this) this.append(child);
    return child;
  }

  remove(): void {
    this.parent?.children.splice(this.parent.children.indexOf(this), 1);
  }

  replaceChildren(...children: (FakeNode | string)[]): void {
    this.children = [];
    this.append(...children);
  }

  setAttribute(): void {}
}

function measure(work: () => void): typeof cost {
  const [{ exec }, { stringify }] = [RegExp.prototype, JSON];
  const create = () => new FakeNode();
  Object.assign(globalThis, { document: { createElement: create, createElementNS: create }, Text: FakeNode });
  Object.assign(globalThis, { isSecureContext: true });
  RegExp.prototype.exec = function (text) {
    const start = this.global || this.sticky ? this.lastIndex : 0;
    const match = exec.call(this, text);
    cost.scanned += (match ? match.index + match[0].length : this.sticky ? start + 1 : text.length) - start;
    return match;
  };
  JSON.stringify = (value) => {
    const json = stringify(value);
    cost.scanned += json.length;
    return json;
  };
  try {
    Object.assign(cost, { nodes: 0, scanned: 0 });
    work();
    return { ...cost };
  } finally {
    RegExp.prototype.exec = exec;
    JSON.stringify = stringify;
    for (const name of ["document", "Text", "isSecureContext"]) Reflect.deleteProperty(globalThis, name);
  }
}

const MARKERS = ["*", "**", "_", "~~", "`", "``", "```", "[", "](", "(", ")", "> ", "- ", "<", "\\"];
const PIECES = [...MARKERS, " ", " ", "\n", "a", "@al", "http://b.example/", "\u0301", "\u200b", "好", "😀", "ب"];

/** Yields texts of about `length` characters that repeat a short pattern, or nest it. */
function* patterns(count: number, length: number): Generator<string> {
  const repeat = (unit: string, share = 1) => unit.repeat((length * share) / unit.length);
  yield* ["`` ", "*a* ", "@al ", "\u0301", "\n", "x", "a😀"].map((unit) => repeat(unit));
  yield* ["```\na\n", "- a\n", "> ", "[a](http://b.example) ", "http://b.example)"].map((unit) => repeat(unit));
  // A parser fills up the short rows.
  yield `${"|a".repeat(400)}\n${"|-".repeat(400)}\n${repeat("a\n")}`;
  let seed = 1;
  const below = (limit: number) => {
    seed = (seed * 48271) % 2147483647;
    return seed % limit;
  };
  for (let round = 0; round < count; round++) {
    const unit = Array.from({ length: 1 + below(5) }, () => PIECES[below(PIECES.length)]);
    const [open, close] = [unit.join(""), unit.reverse().join("")];
    const depth = 1 + below(20);
    const nested = `${open.repeat(depth)}a${close.repeat(depth)} `;
    yield [() => repeat(open), () => repeat(nested), () => `${repeat(open, 0.5)}a${repeat(close, 0.5)}`][round % 3]();
  }
}

/** Returns a room's message that has the text in each field that its sender or an encrypted reaction controls. */
function view(text: string, reactionCount = 2) {
  const reactions = Array.from({ length: reactionCount }, (_, index) => ({
    account: `${index}`,
    text: index + text.slice(0, 999),
  }));
  const attachment = { id: "1", name: text, mediaType: text.slice(0, 999), size: 1 };
  const item = { mid: 2, from: "al", state: "sent", timestamp: 1, text, attachment, replyTo: 1, mentions: ["al"] };
  const chat = {
    me: "me",
    waiting: [],
    isFileStranded: new Map(),
    author: (account: string) => account,
    people: { subject: (id: string) => ({ id, name: id }), aliases: () => ["al"], profile() {} },
    thread: () => ({ snapshot: { pins: [] }, expanded: new Set(), timeline: { lookUp: () => item } }),
  };
  const host = { chat, conversation: { room: "room" }, stay() {} };
  const { node, update } = messageView(host, item);
  const draw = () => update({ item: { ...item, reactions }, summary: {} });
  draw();
  const part = (name: string) => (node as FakeNode).all.find(({ className }) => className === name) as FakeNode;
  return { node: node as FakeNode, draw, part };
}

const label = (text: string) => JSON.stringify(text.slice(0, 40));
const LONG_RUN_OF_MARKS = /[\p{M}\p{Cf}]{31}/u;
const HALF_A_CHARACTER = /\p{Cs}/u;

test("a message costs a bounded number of nodes and scanned characters, and a redraw creates none", () => {
  for (const text of patterns(150, 400_000)) {
    let shown!: ReturnType<typeof view>;
    const first = measure(() => {
      shown = view(text);
    });
    const [again, { textContent, all }] = [measure(shown.draw), shown.node];
    const within = {
      nodes: first.nodes < 1600 && again.nodes === 0,
      scanned: first.scanned < 50_000 && again.scanned < 10_000,
      length: textContent.length < 5500,
      lines: shown.part("text").textContent.split("\n").length <= 100,
      characters:
        !all.some(({ data }) => LONG_RUN_OF_MARKS.test(data)) && !HALF_A_CHARACTER.test(shown.part("text").textContent),
    };
    const exceeded = Object.entries(within).flatMap(([name, isWithin]) => (isWithin ? [] : name));
    expect(exceeded, `${label(text)}: ${JSON.stringify([first, again])}`).toEqual([]);
  }
  expect(measure(() => view("a", 1000)).nodes).toBeLessThan(100);
});

test("an expanded message has all of its text, in short blocks and at a linear cost", () => {
  // Regular expressions stay slow once `measure` has replaced `exec`.
  const markers = ["http://", ..."*_~`\n◌ >\\[]()|-"];
  const unmarked = (text: string) => markers.reduce((rest, marker) => rest.replaceAll(marker, ""), text);
  for (const text of patterns(45, 60_000)) {
    let shown!: ReturnType<typeof view>;
    const { nodes, scanned } = measure(() => {
      shown = view(text);
      shown.part("expand").dispatchEvent(new Event("click"));
    });
    const { textContent, children } = shown.part("text");
    const blocks = children.filter(({ className }) => className === "block").map((block) => block.textContent);
    const plain = blocks.join("").replaceAll("◌", "");
    const within = {
      nodes: nodes < 3200,
      scanned: scanned < 150_000 + text.length,
      blocks: blocks.every((block) => block.length < 4200 && !HALF_A_CHARACTER.test(block)),
      start: unmarked(textContent) === unmarked(text),
      rest: text.endsWith(plain) && plain.length >= text.length - 16_000,
      redraw: measure(shown.draw).scanned < 10_000,
    };
    const exceeded = Object.entries(within).flatMap(([name, isWithin]) => (isWithin ? [] : name));
    expect(exceeded, `${label(text)}: ${nodes} nodes, ${scanned} characters`).toEqual([]);
  }
});

test("a piece of a streamed message creates nodes only for the last block, and few streams are parsed", () => {
  const text = "## Step\n\n- **a**\n- b\n\n```\nc\n```\n".repeat(10);
  let shown: ReturnType<typeof textView>;
  const whole = measure(() => {
    shown = textView({}, () => {});
    shown.update(`${text}- d`, [], "fixed");
  });
  expect(whole.nodes).toBeGreaterThan(150);
  expect(measure(() => shown.update(`${text}- done`, [], "fixed")).nodes).toBe(3);

  // On this clock a redraw takes a second, so the next piece waits. The stored message does not.
  // It starts after the pause of the last real redraw, which ends ten times its duration after it began.
  let now = 10 * performance.now();
  performance.now = () => {
    now += 1000;
    return now;
  };
  try {
    const update = (word: string, mode: string) => measure(() => shown.update(`${text}- ${word}`, [], mode)).nodes;
    expect([update("a", "growing"), update("b", "growing"), update("c", "fixed")]).toEqual([3, 0, 3]);
  } finally {
    Reflect.deleteProperty(performance, "now");
  }

  const items = Array.from({ length: 100 }, () => ({
    from: "al",
    state: "growing",
    text,
    timestamp: 1,
    reactions: [],
  }));
  const chat = { author: String, waiting: [], people: { profile() {} }, thread: () => ({ items, snapshot: {} }) };
  const host = { chat, conversation: { account: "al" } };
  const { nodes } = measure(() => {
    for (const item of items) messageView(host, item).update({ item, summary: {} });
  });
  expect(nodes).toBeLessThan(3 * whole.nodes + 40 * items.length);
});

test("other text is clipped on its way into the DOM, and a search result is parsed only near its match", () => {
  for (const text of patterns(9, 100_000)) {
    const targets = [new FakeNode(), new FakeNode()];
    measure(() => {
      setText(targets[0], text);
      render(targets[1], 1, () => [text]);
      targets.push(element("p", {}, text));
    });
    const isClipped = ({ textContent }: FakeNode) => textContent.length < 4200 && !LONG_RUN_OF_MARKS.test(textContent);
    expect(targets.map(isClipped), label(text)).toEqual([true, true, true]);
    const { scanned } = measure(() => expect(around({ text: `${text} Needle ${text}` }, "needle")[1]).toBe("Needle"));
    expect(scanned, label(text)).toBeLessThan(text.length + 10_000);
  }
});
