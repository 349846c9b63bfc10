// Tables with paging and search, and the names of the accounts and rooms in them.

/** @import { Field, Values } from "./dialogs.js" */
import { call, describe, isNotFound, permissions } from "./api.js";
import { domainLabel, fieldView, valuesOf } from "./dialogs.js";
import { actions, button, element, errorNote, hashOf, isolated, link } from "./dom.js";

/** Each row may need a request for its name, and the node serves 64 at a time. */
export const PAGE_SIZE = 25;

/**
 * @template Item
 * @typedef {(cursor?: string) => Promise<[items: Item[], next?: string | null]>} Load
 */
/** @typedef {{ id: string, name: string, exists: boolean }} Named */

/** @type {<Item>(container: HTMLElement, empty: string, load: Load<Item>, append: (item: Item) => void) => Promise<HTMLElement>} */
export async function paged(container, empty, load, append) {
  const footer = actions();
  /** @param {string} [cursor] */
  async function extend(cursor) {
    const [items, next] = await load(cursor);
    for (const item of items) append(item);
    container.hidden &&= items.length === 0;
    if (!next) return footer.replaceChildren(container.hidden ? element("p", "muted", empty) : "");
    const more = button("Show more", async () => {
      more.disabled = true;
      await extend(next).catch((error) => footer.replaceChildren(errorNote(describe(error)), more));
      more.disabled = false;
      footer.querySelector("button")?.focus({ preventScroll: true });
    });
    footer.replaceChildren(more);
  }
  container.hidden = true;
  await extend().catch((error) => footer.replaceChildren(errorNote(describe(error))));
  return element("div", "stack", container, footer);
}

/**
 * The keys of a row are its headings. The first cell names the row, and `Actions` holds its buttons. `order` sorts
 * the rows that are loaded.
 * @template Item
 * @param {string} empty
 * @param {Load<Item>} load
 * @param {(item: Item) => Record<string, Node | string>} row
 * @param {(one: Item, other: Item) => number} [order]
 */
export function table(empty, load, row, order = () => 0) {
  /** @type {Item[]} */
  const shown = [];
  const [head, body] = [element("tr", ""), element("tbody", "")];
  return paged(element("table", "list", element("thead", "", head), body), empty, load, (item) => {
    const cells = Object.entries(row(item)).map(([heading, content], index) => {
      if (body.rows.length === 0)
        head.append(element("th", "", element("span", heading === "Actions" ? "unseen" : "", heading)));
      const cell = element(index === 0 ? "th" : "td", "", content);
      if (heading !== "Actions") cell.dataset.label = heading;
      return cell;
    });
    const place = shown.findLastIndex((other) => order(other, item) <= 0) + 1;
    shown.splice(place, 0, item);
    body.insertRow(place).append(...cells);
  });
}

/** @type {(domain?: string) => Record<string, Node | string>} */
export const domainCell = (domain) =>
  permissions()?.tenant === null ? { [domainLabel()]: domain ? isolated(domain) : "(default)" } : {};

/**
 * A form that opens the page that `find` returns, if any. Its text stays out of the URL, and so out of the browser's history.
 * @type {(label: string, fields: Field[], find: (values: Values) => Promise<string | undefined>) => HTMLElement}
 */
export function search(label, fields, find) {
  const form = element("form", "search", ...fields.map(fieldView), element("button", "", label));
  const failure = actions();
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    failure.replaceChildren();
    try {
      const hash = await find(valuesOf(form));
      if (hash && form.isConnected) location.hash = hash;
    } catch (error) {
      failure.replaceChildren(errorNote(describe(error)));
    }
  });
  return element("div", "stack", form, failure);
}

/** @type {(id: string, name: Promise<string | undefined>) => Promise<Named>} */
const named = (id, name) =>
  name.then(
    (name) => ({ id, name: name || id, exists: true }),
    (error) => ({ id, name: id, exists: !isNotFound(error) }),
  );

/** @param {string} account */
export const namedAccount = (account) =>
  named(
    account,
    call("GET /accounts/{account}/profile", { account }).then(({ nickname, name }) => nickname || name),
  );

/** @param {string} room */
export const namedRoom = (room) =>
  named(
    room,
    call("GET /rooms/{room}", { room, names: true }).then(({ topic, roomNames }) => topic || roomNames?.[room]),
  );

/**
 * Names are not unique, so the ID is always shown too.
 * @type {(page: string, target: Partial<Named> & { id: string }) => HTMLElement}
 */
export function linkTo(page, { id, name, exists = true }) {
  const label = isolated(name?.trim() || id);
  const note = exists ? (label.textContent === id ? "" : id) : "Deleted";
  return element("div", "", exists ? link(hashOf(page, { id }), label) : label, element("small", "", note));
}

/** @param {{ id: string, name: string }} target */
export const subjectOf = ({ id, name }) => (name === id ? id : `${id} · ${name}`);

/** The handle comes first, where a name cannot imitate it. @type {(name: string, handle?: string) => string} */
export const withHandle = (name, handle) => (handle ? `${handle} · ${name}` : name);
