// The lists of accounts and of bans.

/** @import { Account, View } from "./types.d.ts" */
import { PASSWORD } from "./account.js";
import { call, describe } from "./api.js";
import { accountStatus, unban } from "./ban.js";
import { action, domainFields } from "./dialogs.js";
import { actions, card, element, errorNote, hashOf, isolated, link } from "./dom.js";
import { searchableList } from "./find.js";
import { integer, time } from "./format.js";
import { domainCell, linkTo, namedAccount, PAGE_SIZE, table } from "./lists.js";

/** @type {(page: string, account: Account) => Record<string, Node | string>} */
const accountRow = (page, item) => ({
  Name: element(
    "div",
    "",
    linkTo(page, { id: item.account, name: item.displayName }),
    item.handle ? element("div", "muted", isolated(item.handle)) : "",
  ),
  ...domainCell(item.domain),
  Created: time(item.createdUnixMillis),
  Status: accountStatus(item.blockedUntilUnixMillis, item.deactivated),
});

async function bansView() {
  const list = await table(
    "No account is banned.",
    async (cursor) => {
      const { blocks, next } = await call("GET /blocks", { cursor, limit: PAGE_SIZE });
      return [
        await Promise.all(blocks.map(async (block) => ({ ...block, ...(await namedAccount(block.account)) }))),
        next,
      ];
    },
    (one) => ({
      Name: linkTo("accounts", one),
      Status: accountStatus(one.untilUnixMillis),
      Actions: actions(unban(one)),
    }),
  );
  return [card("Banned accounts", [link("#accounts", "All accounts")], list)];
}

/** A deleted account is in no list, although its data is still being erased. */
async function deletionsNote() {
  const { deletions } = await call("GET /deletions");
  return deletions.length > 0 ? element("p", "muted", `Deletions in progress: ${integer(deletions.length)}`) : "";
}

/**
 * Returns the list of accounts or bots.
 * @type {(page: "accounts" | "bots", domain?: string) => Promise<(HTMLElement | string)[]>}
 */
export async function accountList(page, domain) {
  const [list, deletions] = await Promise.all([
    searchableList(page, domain, (account) => accountRow(page, account)),
    deletionsNote().catch((error) => errorNote(describe(error))),
  ]);
  return [...list, deletions];
}

/** @type {View} */
export async function accountsView({ domain, state }) {
  if (state === "banned") return bansView();
  const create = action("Create account", "POST /accounts", {
    title: "New account",
    fields: [
      { name: "name", label: "Login name", required: true, hint: "Note it down. The console cannot show it later." },
      { name: "displayName", label: "Display name", required: true, hint: "Other users see this name." },
      PASSWORD,
      ...domainFields(domain),
    ],
    body: (values) => values,
    next: ({ account }) => hashOf("accounts", { id: account }),
    done: "The account is created.",
  });
  const list = await accountList("accounts", domain);
  return [card("Accounts", [link("#accounts?state=banned", "Banned accounts"), create], ...list)];
}
