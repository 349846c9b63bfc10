// Tables with paging and search, and the names of the accounts and rooms in them.

/** @import { Field, Values } from "./dialogs.js" */
import { ApiError, call, describe, isNotFound, permissions } from "./api.js";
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
 * The keys of a row are its headings. The first cell names the row, and `Actions` holds its buttons.
 * @type {<Item>(empty: string, load: Load<Item>, row: (item: Item) => Record<string, Node | string>) => Promise<HTMLElement>}
 */
export function table(empty, load, row) {
  const [head, body] = [element("tr", ""), element("tbody", "")];
  return paged(element("table", "list", element("thead", "", head), body), empty, load, (item) => {
    const cells = Object.entries(row(item)).map(([heading, content], index) => {
      if (body.rows.length === 0)
        head.append(element("th", "", element("span", heading === "Actions" ? "unseen" : "", heading)));
      const cell = element(index === 0 ? "th" : "td", "", content);
      if (heading !== "Actions") cell.dataset.label = heading;
      return cell;
    });
    body.append(element("tr", "", ...cells));
  });
}

/** @type {(domain?: string) => Record<string, Node | string>} */
export const domainCell = (domain) =>
  permissions()?.tenant === null ? { [domainLabel()]: domain ? isolated(domain) : "(default)" } : {};

/**
 * A form that opens the page that `find` returns. Its text stays out of the URL, and so out of the browser's history.
 * @type {(label: string, fields: Field[], find: (values: Values) => Promise<string>) => HTMLElement}
 */
export function search(label, fields, find) {
  const form = element("form", "search", ...fields.map(fieldView), element("button", "", label));
  const failure = actions();
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    failure.replaceChildren();
    try {
      location.hash = await find(valuesOf(form));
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
    call("GET /rooms/{room}", { room }).then(({ topic }) => topic),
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

/**
 * Resolves an ID or a login name. The ID comes first, because anyone can register another account's ID as a name.
 * @param {Values} values
 */
export async function findAccount({ name = "", domain }) {
  /** @param {unknown} error */
  const unlessUnknown = (error) => {
    if (!(error instanceof ApiError && [400, 404, 405].includes(error.status))) throw error;
    return undefined;
  };
  if (await call("GET /accounts/{account}", { account: name }).catch(unlessUnknown)) return name;
  const found = await call("GET /accounts", { name, domain }).catch(unlessUnknown);
  if (!found) throw new Error("No account has this ID or login name. A name must match exactly, in its own domain.");
  return found.account;
}
