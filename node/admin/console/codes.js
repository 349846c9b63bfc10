// The list of invitation codes.

/** @import { InvitationCode, View } from "./types.d.ts" */
import { call } from "./api.js";
import { action, domainFields } from "./dialogs.js";
import { actions, card, element, hashOf, isolated } from "./dom.js";
import { integer, time } from "./format.js";
import { search, table } from "./lists.js";

/** @type {(code: InvitationCode, domain?: string) => Record<string, Node | string>} */
const codeRow = ({ id, note, uses, used, expiresUnixMillis }, domain) => ({
  Note: element("div", "", isolated(note || "No note"), element("small", "", id)),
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
  const { codes, registration, domain } = await call("GET /invitation-codes", { domain: parameters.domain });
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
  const list = await table(
    "There are no valid codes.",
    async () => [codes],
    (code) => codeRow(code, domain),
  );
  const fields = domainFields(domain);
  const filter = fields.length > 0 ? search("Show", fields, async (values) => hashOf("codes", values)) : "";
  return [
    card(
      "Invitation codes",
      [element("small", "", scope), create],
      filter,
      registration === "invitation" ? "" : element("p", "muted", unused),
      list,
    ),
  ];
}
