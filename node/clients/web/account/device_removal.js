// Removing another device. An account and its address share their devices, but not their keys.

import { addThisDevice, RECOVERY_FIELD, resetIdentity } from "../encryption/encryption_forms.js";
import { confirmed } from "../shared/dialogs.js";
import { showForm } from "../shared/form_dialog.js";
import { button, element } from "../shared/dom.js";
import { t } from "../shared/i18n.js";

/** @import { Chat } from "../chat.js" */

/** This browser must have the keys. @param {Chat} chat @param {string} id */
const holdsKeys = async ({ client }, id) => (await client.encryption.devices()).some((device) => device.id === id);

/** Without the keys, a browser cannot tell which devices have them. @param {Chat} chat @param {string} id */
async function mayHoldKeys(chat, id) {
  const status = await chat.keys.refresh();
  return status === "ready" ? holdsKeys(chat, id) : status !== "notSetUp";
}

/**
 * Asks for the recovery key, and replaces the keys that the device holds. Resolves to false if the user cancels.
 * @param {Chat} chat
 * @param {string} id
 * @param {() => Promise<void>} logOut
 */
async function replaceKeys(chat, id, logOut) {
  const content = [element("p", {}, t`The device is logged out and cannot read new encrypted messages.`)];
  if (chat.keys.status !== "ready") {
    content.push(element("p", {}, t`Your recovery key replaces the keys that it has, and adds this browser.`));
  }
  let isKeyLost = false;
  const lost = button(t`I lost my key`, () => {
    isKeyLost = true;
    lost.closest("dialog")?.close();
  });
  const form = { title: t`Remove the device`, label: t`Remove`, content, fields: [RECOVERY_FIELD], below: [lost] };
  const isSubmitted = await showForm(form, async (value) => {
    if (chat.keys.status !== "ready") await addThisDevice(chat, value("key"));
    await ((await holdsKeys(chat, id)) ? chat.client.encryption.removeDevice(value("key"), id) : logOut());
  });
  if (!isKeyLost) return isSubmitted;
  // An address is its key, so it cannot be reset.
  const question = t`Without the recovery key, the device keeps the keys of your address. If it logs in again, it can read new messages.`;
  if (!(await (chat.isAddress ? confirmed(question, t`Remove`) : resetIdentity(chat)))) return false;
  await logOut();
  return true;
}

/**
 * Resolves to whether it has removed a device that may have had keys.
 * @param {[Chat, ...Chat[]]} chats The sessions of the account and its address.
 * @param {string} id
 */
export async function removeDevice(chats, id) {
  const [{ client }] = chats;
  const logOut = async () => {
    if ((await client.devices()).some((device) => device.id === id)) await client.removeDevice(id);
  };
  let isRemoved = false;
  for (const chat of chats) {
    if (!(await mayHoldKeys(chat, id))) continue;
    if (!(await replaceKeys(chat, id, logOut))) return isRemoved;
    isRemoved = true;
  }
  if (!isRemoved) await logOut();
  return isRemoved;
}
