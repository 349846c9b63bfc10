// Finds accounts, bots and rooms by their shown name, their login name or declared name, or their ID.

/** @import { Values } from "./dialogs.js" */
/** @import { Load } from "./lists.js" */
/** @import { Account, Page, Room } from "./types.d.ts" */
import { ApiError, call } from "./api.js";
import { ChoiceNeeded, domainFields } from "./dialogs.js";
import { element, hashOf } from "./dom.js";
import { linkTo, namedAccount, namedRoom, search, subjectOf, table, withHandle } from "./lists.js";

/** @typedef {{ accounts: Account, bots: Account, rooms: Room }} Items */

const ROWS = 200;
/** A page can be short or empty although more follow. */
const REQUESTS_MAX = 5;
const CHOICES_MAX = 10;

const collator = new Intl.Collator(undefined, { numeric: true });

/** @param {Account | Room} item */
const targetOf = (item) =>
  "room" in item
    ? { id: item.room, name: item.topic || item.declaredName || item.room }
    : { id: item.account, name: withHandle(item.displayName || item.account, item.handle) };

/** @type {(one: Account | Room, other: Account | Room) => number} */
const byName = (one, other) => collator.compare(targetOf(one).name, targetOf(other).name);

/** @param {string} text */
const mayBeId = (text) => !/^\.{0,2}$/.test(text);

/** @param {unknown} error */
function unlessUnknown(error) {
  if (!(error instanceof ApiError && [400, 404, 405].includes(error.status))) throw error;
  return undefined;
}

/** @type {<Kind extends keyof Items>(kind: Kind, values: Values) => Load<Items[Kind]>} */
const matches =
  (kind, { name, domain }) =>
  async (after) => {
    const items = [];
    for (let requests = 0; requests < REQUESTS_MAX && items.length < ROWS; requests++) {
      const names = kind === "rooms" || undefined;
      const response = await call(`GET /${kind}`, { search: name, domain, after, limit: ROWS, names });
      const page = /** @type {Page<typeof kind, Items[typeof kind]>} */ (/** @type {unknown} */ (response));
      for (const item of page[kind]) if ("room" in item) item.declaredName = page.roomNames?.[item.room];
      items.push(...page[kind]);
      after = page.next ?? undefined;
      if (!after) break;
    }
    return [items, after];
  };

/**
 * Resolves a room's ID, or its declared name with or without the prefix.
 * @param {Values} values
 */
async function exactRoom({ name = "", domain }) {
  /** @param {string} room */
  const find = (room) =>
    // The API refuses a domain beside an ID.
    call("GET /rooms/{room}", { room, domain: /^name(64)?:/.test(room) ? domain : undefined }).catch(unlessUnknown);
  const found = (mayBeId(name) && (await find(name))) || (await find(`name:${name}`));
  return found?.room;
}

/**
 * Resolves an ID or a login name. The ID comes first, because anyone can register another account's ID as a name.
 * @param {Values} values
 */
async function exactAccount({ name = "", domain }) {
  if (mayBeId(name) && (await call("GET /accounts/{account}", { account: name }).catch(unlessUnknown))) return name;
  return (await call("GET /accounts", { name, domain, selfRegistered: "true" }).catch(unlessUnknown))?.account;
}

/**
 * `isCertain` means that the text is an ID, or a login name or declared name that is part of no other shown name.
 * @template {keyof Items} Kind
 * @param {Kind} kind
 * @param {Values} values
 */
async function lookUp(kind, values) {
  const exact = await (kind === "rooms" ? exactRoom(values) : exactAccount(values));
  if (exact === values.name) return { exact, isCertain: true, items: [] };
  try {
    const [items, next] = await matches(kind, values)();
    return { exact, isCertain: Boolean(exact) && items.every((item) => targetOf(item).id === exact), items, next };
  } catch (error) {
    // A login name also works while the search is unavailable.
    if (!exact) throw error;
    return { exact, isCertain: true, items: [] };
  }
}

/**
 * Returns the account that a dialog's field `name` means. Users choose their shown names, so the administrator confirms
 * even a single match.
 * @param {Values} values
 */
export async function findAccount(values) {
  if (values.choice) return values.choice;
  const { exact, isCertain, items, next } = await lookUp("accounts", values);
  if (exact && isCertain) return exact;
  const [bots] = await matches("bots", values)();
  const options = new Map(exact ? [[exact, `Login name of ${subjectOf(await namedAccount(exact))}`]] : []);
  for (const target of [...items, ...bots].sort(byName).map(targetOf)) {
    if (target.id !== exact) options.set(target.id, subjectOf(target));
  }
  if (options.size === 0) throw new Error("No account matches. Enter the start of its name, its login name or its ID.");
  const hasMore = next || options.size > CHOICES_MAX;
  const question = hasMore ? "Choose the account, or type more of its name to see others" : "Choose the account";
  throw new ChoiceNeeded(question, [...options].slice(0, CHOICES_MAX));
}

/**
 * Returns a search form, and the list that its results replace.
 * @template {keyof Items} Kind
 * @param {Kind} kind
 * @param {string | undefined} domain
 * @param {(item: Items[Kind]) => Record<string, Node | string>} row
 */
export async function searchableList(kind, domain, row) {
  const all = await table(`There are no ${kind}.`, matches(kind, { domain }), row, byName);
  const list = element("div", "stack", all);
  const fields = [{ name: "name", label: "Name or ID" }, ...domainFields(domain)];
  let searches = 0;
  const form = search("Find", fields, async (values) => {
    const own = ++searches;
    if (!values.name) {
      list.replaceChildren(all);
      return hashOf(kind, values);
    }
    const { exact, isCertain, items, next } = await lookUp(kind, values);
    if (isCertain) return own === searches ? hashOf(kind, { id: exact }) : undefined;
    const none = `No ${kind} match. Enter the start of any word of the name.`;
    const found = await table(
      none,
      async (after) => (after ? matches(kind, values)(after) : [items, next]),
      row,
      byName,
    );
    const [term, named] = kind === "rooms" ? ["declared name", namedRoom] : ["login name", namedAccount];
    const owner = exact ? [element("div", "", `This is the ${term} of`, linkTo(kind, await named(exact)))] : [];
    if (own === searches) list.replaceChildren(...owner, found);
    return undefined;
  });
  return [form, list];
}
