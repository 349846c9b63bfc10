// DOM helpers. Strings always become text nodes, never markup.

/** How long the browser has to start reading a file. */
const URL_LIFETIME_MS = 60_000;

/**
 * @param {string} id
 * @returns {HTMLElement}
 */
export function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no element #${id}`);
  return found;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string} className
 * @param {...(Node | string)} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, className, ...children) {
  const created = document.createElement(tag);
  if (className) created.className = className;
  created.append(...children);
  return created;
}

/**
 * Sets an element's children. Unchanged ones are kept, so a selection survives and an alert is announced once.
 * @param {string} id
 * @param {HTMLElement[]} children
 */
export function update(id, children) {
  const parent = byId(id);
  for (const [index, child] of children.entries()) {
    const current = parent.children[index];
    if (!current) parent.append(child);
    else if (!current.isEqualNode(child)) current.replaceWith(child);
  }
  for (const extra of [...parent.children].slice(children.length)) extra.remove();
}

/**
 * @param {string} text
 * @param {"good" | "busy" | "bad"} tone
 */
export const badge = (text, tone) => element("span", `badge ${tone}`, text);

/**
 * A term and its value, for a description list.
 * @param {string} term
 * @param {Node | string} value
 * @param {string} [note]
 */
export function fact(term, value, note) {
  const notes = note ? [element("dd", "note", note)] : [];
  return element("div", "", element("dt", "", term), element("dd", "", value), ...notes);
}

/**
 * Isolates a user's text, so that its direction cannot reorder the words around it.
 * @param {string} text
 */
export const isolated = (text) => element("bdi", "", text);

/** @param {string} text */
export const errorNote = (text) => Object.assign(element("p", "cause", text), { role: "alert" });

/** @type {(label: string, onclick: () => unknown, className?: string) => HTMLButtonElement} */
export const button = (label, onclick, className = "") =>
  Object.assign(element("button", className, label), { type: "button", onclick });

/** @type {(...buttons: (Node | string)[]) => HTMLElement} */
export const actions = (...buttons) => element("div", "actions", ...buttons);

/** @type {(title: Node | string, buttons: (Node | string)[], ...content: (Node | string)[]) => HTMLElement} */
export const card = (title, buttons, ...content) =>
  element("section", "card stack", element("div", "title", element("h2", "", title), actions(...buttons)), ...content);

/** @type {(page: string, parameters: Record<string, string | undefined>) => string} */
export function hashOf(page, parameters) {
  const given = Object.entries(parameters).flatMap(([name, value]) => (value ? [[name, value]] : []));
  return `#${page}?${new URLSearchParams(given)}`;
}

/** @type {(href: string, label: Node | string) => HTMLAnchorElement} */
export const link = (href, label) => Object.assign(element("a", "", label), { href });

/** @param {Blob} file */
export function temporaryUrl(file) {
  const url = URL.createObjectURL(file);
  setTimeout(() => URL.revokeObjectURL(url), URL_LIFETIME_MS);
  return url;
}

/** @type {(url: string, name: string) => void} */
export const saveAs = (url, name) => Object.assign(link(url, ""), { download: name }).click();

/** @param {string} text */
export const setAlert = (text) => update("alert", text ? [element("p", "", text)] : []);
