// The list of invitation codes.

/** @import { InvitationCode, View } from "./types.d.ts" */
import { call } from "./api.js";
import { action } from "./dialogs.js";
import { actions, card, element, isolated } from "./dom.js";
import { integer, time } from "./format.js";
import { table } from "./lists.js";

/** @param {InvitationCode} code */
const codeRow = ({ id, note, uses, used, expiresUnixMillis }) => ({
  Note: element("div", "", isolated(note || "No note"), element("small", "", id)),
  Used: `${integer(used)} of ${integer(uses)}`,
  Expires: time(expiresUnixMillis),
  Actions: actions(
    action("Revoke", "DELETE /invitation-codes/{id}", {
      ids: { id },
      title: "Revoke this code?",
      subject: note || id,
      warning: "It admits no more accounts. The accounts that it has created stay.",
      done: "The code is revoked.",
    }),
  ),
});

/** @type {View} */
export async function codesView() {
  const { codes, registration } = await call("GET /invitation-codes");
  const create = action("Create code", "POST /invitation-codes", {
    title: "New invitation code",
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
    body: ({ note, uses, days }) => ({ note, uses: Number(uses), seconds: Number(days) * 86_400 }),
    secrets: ({ code }) => ({ "Invitation code": code }),
    done: "The code is created.",
  });
  const unused = `accounts.registration is "${registration}". Codes apply only where registration is "invitation".`;
  const list = await table("There are no valid codes.", async () => [codes], codeRow);
  return [card("Invitation codes", [create], registration === "invitation" ? "" : element("p", "muted", unused), list)];
}
