// DOM helpers. Strings always become text nodes, never markup, and are clipped to the length of a block.

import { t } from "./i18n.js";
import { clip } from "./limits.js";

const SVG = "http://www.w3.org/2000/svg";
const TOAST_MS = 6000;
const DOWNLOAD_MS = 60_000;
const AVATAR_COLOURS = 7;
const IME_KEY_CODE = 229;
const ROBOT = "M5 9h14v10H5zm7 0V5M9.5 13v2m5-2v2";

/**
 * @template {Element} T
 * @param {ParentNode} root
 * @param {string} selector
 * @param {new () => T} type
 */
export function find(root, selector, type) {
  const found = root.querySelector(selector);
  if (!(found instanceof type)) throw new Error(`the page has no ${type.name} ${selector}`);
  return found;
}

/** @param {string} id */
export const byId = (id) => find(document, `#${id}`, HTMLElement);

/** @param {string} id */
export const input = (id) => find(document, `#${id}`, HTMLInputElement);

/** @param {string} name */
export function template(name) {
  const { content } = find(document, `#${name}-template`, HTMLTemplateElement);
  return find(document.importNode(content, true), "*", HTMLElement);
}

/** @param {Node | string} child */
const clipped = (child) => (typeof child === "string" ? clip(child) : child);

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Partial<HTMLElementTagNameMap[Tag]>} properties
 * @param {...(Node | string)} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, properties = {}, ...children) {
  const created = Object.assign(document.createElement(tag), properties);
  created.append(...children.map(clipped));
  return created;
}

/**
 * @param {Node | string} label
 * @param {() => unknown} action
 * @param {Partial<HTMLButtonElement>} properties
 */
export function button(label, action, properties = {}) {
  const created = element("button", { type: "button", ...properties }, label);
  created.addEventListener("click", () => action());
  return created;
}

/**
 * @param {string} name A symbol in index.html.
 * @param {string} [label] Without one, the icon is decorative.
 */
export function icon(name, label) {
  const [svg, use] = [document.createElementNS(SVG, "svg"), document.createElementNS(SVG, "use")];
  use.setAttribute("href", `#${name}`);
  svg.append(use);
  return Object.assign(svg, label ? { role: "img", ariaLabel: label } : { ariaHidden: "true" });
}

/** Returns a decorative icon that is not in index.html. @param {string} path On a grid of 24 by 24. */
export function drawnIcon(path, className = "") {
  const [svg, shape] = [document.createElementNS(SVG, "svg"), document.createElementNS(SVG, "path")];
  shape.setAttribute("d", path);
  svg.setAttribute("viewBox", "0 0 24 24");
  svg.setAttribute("class", className);
  svg.append(shape);
  return Object.assign(svg, { ariaHidden: "true" });
}

/** It is an element of its own, so no name or text can imitate it. */
export const botMark = () => element("span", { className: "bot" }, t`Bot`);

/** Returns a class name for the colour of an account or room. @param {string} id */
export const colourOf = (id) =>
  `colour-${[...id].reduce((sum, character) => (sum * 31 + character.charCodeAt(0)) >>> 0, 0) % AVATAR_COLOURS}`;

/**
 * Draws a picture, an icon or an initial into `target`.
 * @param {HTMLElement} target
 * @param {{id: string, name: string, symbol?: string, picture?: string, online?: boolean, bot?: boolean}} subject
 */
export function drawAvatar(target, { id, name, symbol, picture, online, bot }) {
  target.className = `avatar ${colourOf(id)}${online && !bot ? " online" : ""}`;
  // The page watches the presence of the accounts whose avatars show it.
  target.dataset.person = online === undefined ? "" : id;
  Object.assign(target, { ariaHidden: bot ? null : "true", role: bot ? "img" : null, ariaLabel: bot ? t`Bot` : null });
  const [initial = ""] = name.trim();
  render(target, [symbol, initial, picture, bot], () => {
    const plain = symbol ? icon(symbol) : initial.toUpperCase();
    const badges = bot ? [drawnIcon(ROBOT, "robot")] : [];
    if (!picture) return [plain, ...badges];
    const image = element("img", { src: picture, alt: "", onerror: () => image.replaceWith(plain) });
    return [image, ...badges];
  });
}

/**
 * Resolves to whether a picture loads and is small enough to show. A few kilobytes can decode to a gigabyte, but a
 * browser decodes only the header of a picture that it does not paint.
 * @param {string} src
 * @param {number} pixelsMax
 * @returns {Promise<boolean>}
 */
export const isShowable = (src, pixelsMax) =>
  new Promise((resolve) => {
    const onload = () => resolve(image.naturalWidth * image.naturalHeight <= pixelsMax);
    const image = element("img", { src, onload, onerror: () => resolve(false) });
  });

/**
 * Changes the text only if it differs, because screen readers repeat whatever is touched.
 * @param {Node} node
 * @param {string} text
 */
export function setText(node, text) {
  const shown = clip(text);
  if (node.textContent !== shown) node.textContent = shown;
}

/** @type {WeakMap<Element, string>} */
const rendered = new WeakMap();

/**
 * Rebuilds the children of `target` if `inputs` have changed since the last call.
 * @param {Element} target
 * @param {unknown} inputs
 * @param {() => (Node | string)[]} build
 */
export function render(target, inputs, build) {
  const signature = JSON.stringify([inputs]);
  if (rendered.get(target) === signature) return;
  rendered.set(target, signature);
  target.replaceChildren(...build().map(clipped));
}

/**
 * Returns a function that makes the children of `list` match its argument. Rows are reused by key, so focus and
 * selection survive.
 * @template Item
 * @param {Element} list
 * @param {(item: Item) => string} keyOf
 * @param {(item: Item) => {node: HTMLElement, update: (item: Item) => void}} create
 * @returns {(items: Item[]) => void}
 */
export function keyedList(list, keyOf, create) {
  /** @type {Map<string, ReturnType<typeof create>>} */
  const rows = new Map();
  return (items) => {
    const wanted = new Set(items.map(keyOf));
    for (const [key, { node }] of rows) if (!wanted.has(key) && rows.delete(key)) node.remove();
    let next = list.firstElementChild;
    for (const item of items) {
      const row = rows.get(keyOf(item)) ?? create(item);
      rows.set(keyOf(item), row);
      if (row.node === next) next = next.nextElementSibling;
      else list.insertBefore(row.node, next);
      row.update(item);
    }
  };
}

/**
 * Like `keyedList`, for buttons. Replacing a button would lose its focus, and a click that has begun.
 * @param {Element} list
 * @returns {(buttons: ({key: string, label: string, run: () => unknown} & Partial<HTMLButtonElement>)[]) => void}
 */
export const buttonList = (list) =>
  keyedList(
    list,
    ({ key }) => key,
    () => {
      const node = element("button", { type: "button" });
      return {
        node,
        update({ key: _, label, run, ...properties }) {
          setText(Object.assign(node, properties, { onclick: () => void run() }), label);
        },
      };
    },
  );

/**
 * Runs `change`. If that removes or hides the focused element, the nearest control gets the focus.
 * @param {() => void} change
 */
export function keepFocus(change) {
  const focused = document.activeElement;
  const ancestors = [];
  for (let each = focused?.parentElement; each; each = each.parentElement) ancestors.push(each);
  change();
  const now = document.activeElement;
  if (!(focused instanceof HTMLElement) || focused === document.body) return;
  if (now !== document.body && now?.checkVisibility()) return;
  const candidates = ancestors.flatMap((each) => [...each.querySelectorAll("a[href], button, input, textarea")]);
  const nearest = [focused, ...candidates].find((each) => each.checkVisibility());
  if (nearest instanceof HTMLElement) nearest.focus({ preventScroll: true });
}

let actions = 0;
const countAction = () => actions++;

/** Returns a function that reports whether the user has been idle since. Otherwise a late result must not move the focus. */
export function watchIdle() {
  for (const type of ["keydown", "pointerdown", "input"]) addEventListener(type, countAction, true);
  const before = actions;
  return () => actions === before;
}

/**
 * Lets the up and down arrows move the focus between the matches of `selector`.
 * @param {HTMLElement} root
 * @param {string} selector
 */
export function arrowKeys(root, selector) {
  root.addEventListener("keydown", (event) => {
    if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
    if (isComposing(event)) return;
    const all = [...root.querySelectorAll(selector)].filter((each) => each.checkVisibility());
    const index = document.activeElement ? all.indexOf(document.activeElement) : -1;
    const next = all[index + (event.key === "ArrowDown" ? 1 : -1)];
    if (index < 0 || !(next instanceof HTMLElement)) return;
    event.preventDefault();
    next.focus();
  });
}

/**
 * @param {HTMLElement} form
 * @param {(event: SubmitEvent) => unknown} action
 */
export function onSubmit(form, action) {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    action(event);
  });
}

/** Whether the key belongs to an input method. Safari ends the composition before it reports the key. @param {KeyboardEvent} event */
export const isComposing = (event) => event.isComposing || event.keyCode === IME_KEY_CODE;

/** A touch keyboard has no Shift+Enter, so its Enter starts a new line. @param {KeyboardEvent} event */
export const isSendKey = (event) =>
  event.key === "Enter" &&
  !event.shiftKey &&
  !isComposing(event) &&
  (event.ctrlKey || event.metaKey || !matchMedia("(pointer: coarse)").matches);

/** Notifies screen readers only. @param {string} text */
export function announce(text) {
  byId("announcements").textContent = clip(text);
}

let toastTimer = 0;

/** Shows a short notice. Screen readers can still reach it after it has disappeared. @param {string} text */
export function toast(text) {
  const notice = Object.assign(byId("toast"), { textContent: clip(text), className: text ? "toast" : "" });
  // Only the top layer is above a modal dialog.
  notice.popover = null;
  if (text && document.querySelector("dialog[open]")) Object.assign(notice, { popover: "manual" }).showPopover?.();
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => notice.classList.replace("toast", "unseen"), TOAST_MS);
}

/** Offers content as a download. Its type is dropped, so that the browser never renders it. @param {Blob} blob @param {string} name */
export function saveFile(blob, name) {
  const href = URL.createObjectURL(new Blob([blob], { type: "application/octet-stream" }));
  element("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
}

/** Copies a link, and returns the notice to show. @param {string} link */
export async function copyLink(link, copied = t`The link is copied.`) {
  try {
    await navigator.clipboard.writeText(link);
    return copied;
  } catch {
    // The clipboard needs HTTPS.
    return t`Copy this link: ${link}`;
  }
}
