// The list of invitation codes.

/** @import { InvitationCode, View } from "./types.d.ts" */
import { call } from "./api.js";
import { action, domainFields } from "./dialogs.js";
import { actions, card, element, hashOf, isolated } from "./dom.js";
import { integer, time } from "./format.js";
import { domainCell, PAGE_SIZE, search, table } from "./lists.js";

/** @typedef {InvitationCode & { domain?: string }} Code */

/** @param {string} [domain] */
async function codesOf(domain) {
  const { codes } = await call("GET /invitation-codes", { domain });
  return codes.map((code) => ({ ...code, domain }));
}

/**
 * Each tenant has its own list.
 * @type {(first: Code[], domains: string[]) => import("./lists.js").Load<Code>}
 */
const withTenants = (first, domains) => async (cursor) => {
  const start = Number(cursor ?? 0);
  const end = start + PAGE_SIZE;
  const lists = await Promise.all(domains.slice(start, end).map(codesOf));
  return [[...(cursor ? [] : first), ...lists.flat()], end < domains.length ? String(end) : null];
};

/** @type {(code: Code) => Record<string, Node | string>} */
const codeRow = ({ id, note, uses, used, expiresUnixMillis, domain }) => ({
  Note: element("div", "", isolated(note || "No note"), element("small", "", id)),
  ...domainCell(domain),
  Used: `${integer(used)} of ${integer(uses)}`,
  Expires: time(expiresUnixMillis),
  Actions: actions(
    action("Revoke", "DELETE /invitation-codes/{id}", {
      ids: { id, domain },
      title: "Revoke this code?",
      subject: note || id,
      warning: "It admits no more accounts. The accounts that it has created stay.",
      done: "The code is revoked.",
    }),
  ),
});

/** @type {View} */
export async function codesView(parameters) {
  const response = await call("GET /invitation-codes", { domain: parameters.domain, domains: true });
  const { codes, registration, domain, domains = [] } = response;
  const scope = domain === undefined ? "Without a domain" : `Valid only in ${domain || "the default domain"}`;
  const create = action("Create code", "POST /invitation-codes", {
    title: "New invitation code",
    subject: scope,
    fields: [
      { name: "note", label: "Note (optional)", hint: "Only administrators see it." },
      { name: "uses", label: "Number of accounts", type: "number", value: "1", min: "1", required: true },
      {
        name: "days",
        label: "Days until it expires",
        type: "number",
        value: "7",
        min: "1",
        max: "366",
        required: true,
      },
    ],
    body: ({ note, uses, days }) => ({ domain, note, uses: Number(uses), seconds: Number(days) * 86_400 }),
    secrets: ({ code }) => ({ "Invitation code": code }),
    done: "The code is created.",
  });
  const unused = `Registration is "${registration}". Codes apply only where it is "invitation".`;
  const own = codes.map((code) => ({ ...code, domain }));
  const list = await table("There are no valid codes.", withTenants(own, domains), codeRow);
  const fields = domainFields(domain);
  const filter = fields.length > 0 ? search("Show", fields, async (values) => hashOf("codes", values)) : "";
  return [
    card(
      "Invitation codes",
      [domain === undefined ? "" : element("small", "", scope), create],
      filter,
      registration === "invitation" ? "" : element("p", "muted", unused),
      list,
    ),
  ];
}
