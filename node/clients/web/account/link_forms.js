// Linking a provider's identity and an account. The user proves both.

import { showMenu } from "../shared/dialogs.js";
import { showForm } from "../shared/form_dialog.js";
import { element } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { labelOf, providers } from "../shared/server.js";
import { savedSignOn } from "../shared/storage.js";
import { link, reauthenticate } from "./sign_on.js";

/** @import { SignOnProvider } from "@timcluster/client" */

const PASSWORD = { name: "password", label: t`Password`, password: "current-password" };
const PASSWORD_ENDS = t`The password then stops working, unless this server keeps passwords.`;

/** @param {string} text @param {import("../shared/form_dialog.js").Field[]} fields */
const form = (text, fields) => ({
  title: t`Link a login`,
  label: t`Continue`,
  content: [text, ...(fields.includes(PASSWORD) ? [PASSWORD_ENDS] : [])].map((each) => element("p", {}, each)),
  fields,
});

/** @param {SignOnProvider} provider @param {string} name */
function addProvider(provider, name) {
  const text = t`Confirm your current login, and then log in with ${labelOf(provider)}. That login will open this account instead of any other.`;
  if (savedSignOn(name)) return showForm(form(text, []), () => reauthenticate(name, { link: provider.id }));
  return showForm(form(text, [PASSWORD]), (value) => link(provider.id, { name, password: value("password") }));
}

/** @param {SignOnProvider} provider */
function moveToPasswordAccount(provider) {
  const text = t`Your login with ${labelOf(provider)} will open the account below instead of this one. The chats of this account do not move.`;
  return showForm(form(text, [{ name: "name", label: t`Name` }, PASSWORD]), (value) =>
    link(provider.id, { name: value("name"), password: value("password") }),
  );
}

/** @param {HTMLElement} anchor @param {string} name The login's. */
export function offerLinks(anchor, name) {
  const actions = providers.map((provider) =>
    provider.id === savedSignOn(name)?.provider
      ? { label: t`My account with a password`, run: () => moveToPasswordAccount(provider) }
      : { label: labelOf(provider), run: () => addProvider(provider, name) },
  );
  if (actions.length > 1) showMenu(anchor, actions);
  else actions[0]?.run();
}
