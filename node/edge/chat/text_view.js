// A message's text, and the button that shows all of a long one.

import { button, element, setText } from "./dom.js";
import { t } from "./i18n.js";
import { collapse, expand, formatBounded, splitMarks } from "./limits.js";
import { markMentions, parse } from "./markup.js";

/** @import { Part } from "./markup.js" */

/** `element` would shorten a long string. @param {string} text */
const textNode = (text) => new Text(splitMarks(text));

/** @param {Part} part @returns {Node} */
function toNode(part) {
  if (typeof part === "string") return textNode(part);
  const [{ tag }, children] = [part, part.parts.filter(Boolean).map(toNode)];
  if (tag === "link") {
    const properties = { href: String(part.parts[0]), target: "_blank", rel: "noopener noreferrer", dir: "ltr" };
    return element("a", properties, ...children);
  }
  if (tag === "mention") return element("span", { className: tag }, ...children);
  if (tag === "pre" || tag === "code") return element("code", { className: tag }, ...children);
  return element(tag, {}, ...children);
}

/**
 * @param {{isExpanded?: boolean}} item
 * @param {() => void} resized Called after the user has expanded or collapsed the text.
 */
export function textView(item, resized) {
  const node = element("p", { className: "text", dir: "auto" });
  const toggle = button("", flip, { className: "expand", hidden: true });
  /** @type {Parameters<typeof update>} */
  let current = ["", []];
  /** These are compared by identity, because `render` would copy a long text at every redraw. @type {unknown[]} */
  let drawn = [];

  function flip() {
    item.isExpanded = !item.isExpanded;
    update(...current);
    if (!item.isExpanded) toggle.scrollIntoView({ block: "nearest" });
    resized();
  }

  /** @param {string} text @param {string[]} names The names that the text mentions. */
  function update(text, names) {
    current = [text, names];
    const collapsed = collapse(text);
    const isLong = collapsed.length < text.length;
    const shown = item.isExpanded ? text : collapsed;
    const inputs = [shown, isLong, JSON.stringify(names)];
    if (inputs.every((each, index) => each === drawn[index])) return;
    drawn = inputs;
    const { start, blocks } = expand(shown);
    const parts = formatBounded(start, start.length === text.length, (source) => markMentions(parse(source), names));
    node.replaceChildren(...parts.filter(Boolean).map(toNode));
    for (const block of blocks) node.append(element("span", { className: "block" }, textNode(block)));
    if (shown.length < text.length) node.append("…");
    toggle.hidden = !isLong;
    setText(toggle, isLong ? (item.isExpanded ? t`Show less` : t`Show all`) : "");
  }
  return { node, toggle, update };
}
