// The elements of formatted text. The page loads this and the parser with the first text that may have formatting.

import "../shared/styles.js";
import { button, drawnIcon, element, toast } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { flatten } from "./formatting.js";
import { t } from "../shared/i18n.js";
import { clip } from "../shared/limits.js";

export { parse } from "./markup.js";

/** @import { Markup } from "./formatting.js" */

const COPY = "M9 9h11v11H9zM5 15H4V4h11v1";
/** The tags that keep their name. @type {(keyof HTMLElementTagNameMap)[]} */
const TAGS = ["strong", "em", "s", "code", "blockquote", "ul", "ol", "hr", "thead", "tbody", "tr", "th", "td"];

/** @param {Markup} part @param {Node[]} children @param {boolean} isCut */
function codeBlock({ value = "", parts }, children, isCut) {
  const copy = () => attempt(navigator.clipboard.writeText(flatten(parts)).then(() => toast(t`The code is copied.`)));
  const block = element("div", { className: "code" }, element("span", { className: "language" }, value));
  // The clipboard needs HTTPS.
  if (!isCut && globalThis.isSecureContext) {
    block.append(button(drawnIcon(COPY), copy, { className: "icon", ariaLabel: t`Copy code`, title: t`Copy code` }));
  }
  block.append(element("code", { className: "pre", dir: "ltr" }, ...children));
  return block;
}

/**
 * @param {Markup} part
 * @param {Node[]} children
 * @param {boolean} isCut Whether it may continue beyond the formatted text.
 * @returns {HTMLElement}
 */
export function toElement(part, children, isCut) {
  const { tag, value = "" } = part;
  if (tag === "pre") return codeBlock(part, children, isCut);
  if (tag === "link") {
    const properties = { href: value, title: clip(value), target: "_blank", rel: "noopener noreferrer", dir: "ltr" };
    return element("a", properties, ...children);
  }
  // It isolates the label's direction, so that it cannot reorder the link.
  if (tag === "label") return element("bdi", {}, ...children);
  if (tag === "li") {
    const item = element("li", value ? { value: Number(value) } : {}, ...children);
    // A number would lose its leading zeros.
    if (value.startsWith("0")) item.style.listStyleType = `"${value}. "`;
    return item;
  }
  if (tag === "table") {
    const properties = { className: "table", tabIndex: 0, role: "group", ariaLabel: t`Table` };
    return element("div", properties, element("table", {}, ...children));
  }
  // Every heading is one level below the conversation's title.
  if (/^h\d$/.test(tag)) return element("h3", { className: tag }, ...children);
  return element(TAGS.find((each) => each === tag) ?? "span", { className: value }, ...children);
}
