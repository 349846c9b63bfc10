// Changing the password, and exporting or deleting the account.

import { showForm } from "../shared/dialogs.js";
import { element, saveFile, toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { stayLoggedIn } from "./session.js";
import { stopNotifications } from "./push.js";
import { signOn as signOnFlow } from "../on_demand.js";
import { findProvider } from "../shared/server.js";
import { currentLogin, joinRequests, lastingLogin, lastName, savedSignOn } from "../shared/storage.js";

/** @import { Client } from "@timcluster/client" */

/** The export is collected in blobs of about this many characters, which the browser can move to disk. */
const PART_CHARACTERS = 1_000_000;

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
    },
  );
}

/** Call it after each login. @param {Client} client @param {string} name */
export async function replaceTemporaryPassword(client, name) {
  if (savedSignOn(name) || !(await client.hasTemporaryPassword())) return;
  await changePassword(client, name, t`An administrator set your password. Choose one that only you know.`);
}

/**
 * Saves the file only once it is complete. Resolves to the number of records.
 * @param {Client} client
 * @param {string} name The login name.
 * @param {(records: number) => void} progress
 */
export async function exportAccount(client, name, progress) {
  const parts = [];
  let [text, records] = ["", 0];
  for await (const line of client.exportAccount(name)) {
    text += line;
    if (++records % 100 === 0) progress(records);
    if (text.length < PART_CHARACTERS) continue;
    parts.push(new Blob([text]));
    text = "";
  }
  saveFile(new Blob([...parts, text]), `${name}.tim-export.jsonl`);
  return records;
}

/**
 * @param {Client} client
 * @param {string} name The login name.
 * @param {boolean} [isProved] Whether the user has just logged in at the provider again for this.
 */
export function deleteAccount(client, name, isProved) {
  const warning = t`This deletes your account, your contacts and the messages that you sent. It cannot be undone. Export your data first if you want to keep it.`;
  const signOn = savedSignOn(name);
  const fields = signOn ? [] : [{ name: "password", label: t`Password`, password: "current-password" }];
  const reported = t`Reported messages stay with the administrators until they have handled the report.`;
  const content = [element("p", {}, warning, " ", reported)];
  if (signOn) {
    const afterwards = findProvider(signOn.provider)?.returnsAfterDeletion
      ? t`If you log in again later, you get a new, empty account.`
      : t`You cannot log in here again afterwards, not even as a new account.`;
    content.push(element("p", {}, afterwards));
  }
  const form = { title: t`Delete your account`, label: t`Delete account`, content, fields };
  if (signOn && !isProved)
    return showForm({ ...form, label: t`Log in to confirm` }, async () =>
      (await signOnFlow()).reauthenticate(name, "delete"),
    );
  return showForm({ ...form, context: "password", danger: true }, async (value) => {
    const { token = "", credential = token } = currentLogin() ?? {};
    await client.deleteAccount(signOn ? credential : value("password"), name);
    lastName.set(undefined);
    joinRequests(client.account).set(undefined);
    toast(t`Your account was deleted.`);
    await stopNotifications(client);
  });
}
