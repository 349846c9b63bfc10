// DOM helpers. Strings always become text nodes, never markup.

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
