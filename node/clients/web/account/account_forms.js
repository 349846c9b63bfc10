// Changing the password.

import { showForm } from "../shared/form_dialog.js";
import { element, toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { lastingLogin, savedSignOn } from "../shared/storage.js";
import { stayLoggedIn } from "./session.js";

/** @import { Client } from "@timcluster/client" */

/**
 * @param {Client} client
 * @param {string} name The login name.
 * @param {string} [reason]
 */
export function changePassword(client, name, reason = t`Your other sessions end.`) {
  const fields = [
    { name: "old", label: t`Current password`, password: "current-password" },
    { name: "new", label: t`New password`, password: "new-password" },
  ];
  const content = [element("p", {}, reason)];
  return showForm(
    { title: t`Change your password`, label: t`Change`, content, fields, context: "password" },
    async (value) => {
      await client.changePassword(value("old"), value("new"));
      // The change has revoked this device's credential too. If it gets no new one, the next reload asks for the password.
      if (lastingLogin.get()?.name === name) await stayLoggedIn(client, name).catch(() => {});
      toast(t`Your password was changed.`);
    },
  );
}

/** Call it after each login. @param {Client} client @param {string} name */
export async function replaceTemporaryPassword(client, name) {
  if (savedSignOn(name) || !(await client.hasTemporaryPassword())) return;
  await changePassword(client, name, t`An administrator set your password. Choose one that only you know.`);
}
