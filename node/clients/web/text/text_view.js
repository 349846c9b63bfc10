// A message's text, and the button that shows all of a long one.

import { button, element, setText } from "../shared/dom.js";
import { format, markup } from "./formatting.js";
import { t } from "../shared/i18n.js";
import { collapse, splitMarks } from "../shared/limits.js";

/** @import { Part } from "./formatting.js" */

/** A growing text waits this many times as long as its last redraw took. */
const PAUSE_FACTOR = 9;

/** `element` would shorten a long string. @param {string} text */
const textNode = (text) => new Text(splitMarks(text));

/** @param {Part} part @param {boolean} isCut @returns {ChildNode} */
function toNode(part, isCut) {
  if (typeof part === "string") return textNode(part);
  const children = part.parts
    .filter(Boolean)
    .map((each, index, all) => toNode(each, isCut && index === all.length - 1));
  const view = part.tag === "mention" || part.tag === "block" ? undefined : markup.get();
  return view?.toElement(part, children, isCut) ?? element("span", { className: part.tag }, ...children);
}

/** @type {(one: Part, other: Part | undefined) => boolean} */
const isSame = (one, other) =>
  typeof one === "string" || typeof other !== "object"
    ? one === other
    : one.tag === other.tag &&
      one.value === other.value &&
      one.parts.length === other.parts.length &&
      one.parts.every((part, index) => isSame(part, other.parts[index]));

/**
 * @param {{isExpanded?: boolean}} item
 * @param {() => void} resized Called after the user has expanded or collapsed the text.
 */
export function textView(item, resized) {
  const node = element("div", { className: "text", dir: "auto" });
  const toggle = button("", flip, { className: "expand", hidden: true });
  /** @type {Parameters<typeof update>} */
  let current = ["", [], "fixed"];
  let [pausedUntil, timer] = [0, 0];
  /** These are compared by identity, because `render` would copy a long text at every redraw. @type {unknown[]} */
  let drawn = [];
  /** @type {{part: Part, isCut: boolean, child: ChildNode}[]} */
  const children = [];

  function flip() {
    item.isExpanded = !item.isExpanded;
    pausedUntil = 0;
    update(...current);
    if (!item.isExpanded) toggle.scrollIntoView({ block: "nearest" });
    resized();
  }

  /**
   * Keeps the unchanged start of a growing message, with its selection and focus.
   * @param {Part[]} parts
   * @param {number} cut The index of the part that may continue beyond the formatted text.
   */
  function draw(parts, cut) {
    const changed = children.findIndex(({ part, isCut }, at) => isCut !== (at === cut) || !isSame(part, parts[at]));
    for (const { child } of changed < 0 ? [] : children.splice(changed)) child.remove();
    for (const part of parts.slice(children.length)) {
      const isCut = children.length === cut;
      const child = toNode(part, isCut);
      children.push({ part, isCut, child });
      node.append(child);
    }
  }

  /**
   * @param {string} text
   * @param {string[]} names The names that the text mentions.
   * @param {"fixed" | "growing" | "plain"} mode `plain` shows only the start of the text, as it is.
   */
  function update(text, names, mode) {
    // A writer without text yet sends spaces.
    if (mode !== "fixed") text = text.trimStart();
    current = [text, names, mode];
    const [now, isPlain] = [performance.now(), mode === "plain"];
    clearTimeout(timer);
    if (mode === "growing" && now < pausedUntil) {
      timer = setTimeout(() => update(...current), pausedUntil - now);
      return;
    }
    const collapsed = collapse(text);
    const isLong = collapsed.length < text.length;
    const shown = item.isExpanded && !isPlain ? text : collapsed;
    const inputs = [shown, isLong, JSON.stringify(names), isPlain, markup.has()];
    if (inputs.every((each, index) => each === drawn[index])) return;
    drawn = inputs;
    const isWhole = shown.length === text.length;
    const { parts, rest, blocks } = isPlain ? { parts: [shown], rest: "", blocks: [] } : format(shown, isWhole, names);
    const formatted = parts.filter(Boolean);
    const plain = [rest, ...blocks.map((block) => ({ tag: "block", parts: [block] })), isWhole ? "" : "…"];
    draw([...formatted, ...plain.filter(Boolean)], plain.some(Boolean) ? formatted.length - 1 : -1);
    toggle.hidden = !isLong || isPlain;
    setText(toggle, isLong ? (item.isExpanded ? t`Show less` : t`Show all`) : "");
    pausedUntil = now + (1 + PAUSE_FACTOR) * (performance.now() - now);
  }
  return { node, toggle, update };
}
