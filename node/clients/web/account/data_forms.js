// Exporting and deleting the account.

import { addThisDevice, RECOVERY_FIELD } from "../encryption/encryption_forms.js";
import { panels, signOn as signOnFlow } from "../on_demand.js";
import { showForm } from "../shared/form_dialog.js";
import { element, saveFile, toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { findProvider } from "../shared/server.js";
import { currentLogin, savedSignOn } from "../shared/storage.js";

/** @import { Chat } from "../chat.js" */

/** The export is collected in blobs of about this many characters, which the browser can move to disk. */
const PART_CHARACTERS = 1_000_000;

/** Whether the account has encryption keys that this browser lacks. @param {Chat} chat */
const lacksKeys = ({ keys }) => keys.status === "needsRecoveryKey" || keys.status === "removed";

/** Resolves to false if the user cancels. @param {Chat} chat */
function askForKey(chat) {
  const text = t`This browser needs your recovery key to export encrypted messages and private chats. Leave the field empty to export without them.`;
  const form = { title: t`Export my data`, label: t`Export`, content: [element("p", {}, text)] };
  return showForm({ ...form, fields: [{ ...RECOVERY_FIELD, optional: true }] }, async (value) => {
    if (value("key")) await addThisDevice(chat, value("key"));
  });
}

/**
 * Saves the file only once it is complete.
 * @param {Chat} chat
 * @param {string} name The login name.
 * @param {(text: string) => void} show Shows the progress, and then what the file holds and lacks.
 */
export async function exportAccount(chat, name, show) {
  await chat.keys.refresh();
  if (lacksKeys(chat) && !(await askForKey(chat))) return;
  const parts = [];
  let [text, records, line] = ["", 0, ""];
  for await (line of chat.client.exportAccount(name)) {
    text += line;
    if (++records % 100 === 0) show(t`Exporting: ${records} records…`);
    if (text.length < PART_CHARACTERS) continue;
    parts.push(new Blob([text]));
    text = "";
  }
  saveFile(new Blob([...parts, text]), `${name}.tim-export.jsonl`);
  const { unreadable, incomplete } = JSON.parse(line);
  const sentences = [
    t`Exported ${records} records. The file is not encrypted.`,
    unreadable && t`It lacks the encrypted messages that this browser cannot read (${unreadable}).`,
    incomplete && t`Some private chats (${incomplete}) may lack messages.`,
    lacksKeys(chat) && t`Private chats are missing, because they need your recovery key.`,
  ];
  show(sentences.filter(Boolean).join(" "));
}

/**
 * @param {Chat} chat
 * @param {string} name The login name.
 * @param {boolean} [isProved] Whether the user has just logged in at the provider again for this.
 */
export function deleteAccount(chat, name, isProved) {
  const { client } = chat;
  const warning = t`This deletes your account, your contacts and the messages that you sent. It cannot be undone. Export your data first if you want to keep it.`;
  const signOn = savedSignOn(name);
  const fields = signOn ? [] : [{ name: "password", label: t`Password`, password: "current-password" }];
  const reported = t`Reported messages stay with the administrators until they have handled the report.`;
  const copies = t`Private contacts keep your messages, and so does anyone who has saved a copy. Private contacts learn that you are gone when they next write to you.`;
  const content = [element("p", {}, warning), element("p", {}, copies, " ", reported)];
  if (lacksKeys(chat)) {
    const text = t`Enter your recovery key in the settings first. Otherwise private contacts do not learn that you are gone.`;
    content.push(element("p", {}, text));
  }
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
    const { eraseDevice, findOwner } = await panels();
    const owner = await findOwner(name, client.account);
    await client.deleteAccount(signOn ? credential : value("password"), name);
    await eraseDevice(client, owner);
    toast(t`Your account was deleted.`);
  });
}
