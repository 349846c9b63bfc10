// The identities with which an account signs on.

/** @import { Identity, Routes } from "./types.d.ts" */
import { action } from "./dialogs.js";
import { actions, card, isolated } from "./dom.js";
import { table } from "./lists.js";

/** @type {(account: string, identity: Identity) => Record<string, Node | string>} */
const identityRow = (account, { id, issuer, subject }) => ({
  Provider: isolated(issuer),
  User: isolated(subject),
  Actions: actions(
    action("Unlink", "DELETE /accounts/{account}/identities/{identity}", {
      ids: { account, identity: id },
      title: "Unlink this identity?",
      subject,
      warning: "Its devices are logged out, and its next sign-on no longer opens this account.",
      done: "The identity is unlinked.",
    }),
  ),
});

/** @typedef {Routes["GET /accounts/{account}/identities"]} SignOn */

/** Returns the sentence that a forced logout needs if the node cannot enforce it alone. @param {SignOn} [signOn] */
export const logoutCaveat = (signOn) =>
  signOn?.withoutAuthTime && signOn.identities.length > 0
    ? ` The provider ${signOn.withoutAuthTime.join(" or ")} cannot prove a new login. To lock out a lost device, also end the user's sessions there.`
    : "";

/** Returns no card without single sign-on. @param {string} account @param {string} subject @param {SignOn} signOn */
export async function identityCards(account, subject, { identities, providers }) {
  if (identities.length + providers.length === 0) return [];
  const link = action("Link identity", "POST /accounts/{account}/identities", {
    ids: { account },
    title: "Let a provider's user sign on to this account?",
    subject,
    warning: "That user can read all its messages. An account that the user has had so far loses the identity.",
    fields: [
      { name: "provider", label: "Provider", options: providers.map((id) => [id, id]) },
      {
        name: "subject",
        label: "User ID at the provider",
        required: true,
        hint: "If the user has signed on before, the page of that account shows it.",
      },
    ],
    body: (values) => values,
    done: "The identity is linked.",
  });
  const rows = await table(
    "No identity is linked to it.",
    async () => [identities],
    (identity) => identityRow(account, identity),
  );
  return [card("Single sign-on", [], rows, actions(providers.length > 0 ? link : ""))];
}
