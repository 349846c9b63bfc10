// The dialogs of end-to-end encryption: setting up, adding and removing devices, and comparing fingerprints.

import { deviceName } from "../account/device_name.js";
import { loaded } from "../on_demand.js";
import { confirmed, showSheet } from "../shared/dialogs.js";
import { showForm } from "../shared/form_dialog.js";
import { button, element, saveFile, toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation } from "@timcluster/client" */

const DEVICE_NAME = deviceName();
export const RECOVERY_FIELD = {
  name: "key",
  label: t`Recovery key`,
  file: {
    label: t`Or open its file or QR code`,
    /** @param {File} file */
    read: async (file) => (await loaded(import("./key_file.ts"))).readKey(file),
  },
};

/** @param {string} text */
const paragraph = (text) => element("p", {}, text);
/** Each group stays on one line. @param {string} text @param {string} className */
const code = (text, className) =>
  element(
    "code",
    { className: `key ${className}` },
    ...text.split(/(?<=[- ])/).map((group) => element("span", {}, group)),
  );

/**
 * Shows a new recovery key, and creates the identity once the user has saved it.
 * @param {Chat} chat
 * @param {"create" | "reset"} action
 * @param {(key: string) => Promise<void>} [next] A further step that needs the key.
 * @param {(key: string) => Node[]} [copies] The ways to save the key, in place of the plain download.
 */
export async function createIdentity(chat, action, next, copies) {
  const key = await chat.client.encryption.generateRecoveryKey();
  const download = () => saveFile(new Blob([`${key}\n`]), "timcluster.recovery");
  const content = [
    paragraph(
      t`This is your recovery key. You need it to read your encrypted chats on another device. The server cannot restore it.`,
    ),
    code(key, "recovery"),
    ...(copies?.(key) ?? [button(t`Download`, download)]),
  ];
  const fields = [{ name: "saved", label: t`I have saved it in a safe place`, checkbox: true, required: true }];
  const form = { title: t`Save your recovery key`, label: action === "create" ? t`Set up` : t`Reset`, content, fields };
  return showForm(form, async () => {
    await chat.changeKeys(chat.client.encryption[action](key, DEVICE_NAME));
    await next?.(key);
  });
}

/** @param {Chat} chat */
export async function resetIdentity(chat) {
  const question = t`Replace your encryption identity? Devices without your old keys cannot read earlier encrypted messages, and your contacts must accept the change.`;
  return (await confirmed(question, t`Continue`)) && createIdentity(chat, "reset");
}

/** Sets encryption up on this device if necessary. Resolves to false if the user cancels. @param {Chat} chat */
export async function prepareDevice(chat) {
  const status = await chat.keys.refresh();
  if (status === "ready") return true;
  if (status === "notSetUp" && !chat.isAddress) return createIdentity(chat, "create");
  const content = [paragraph(t`Enter the recovery key that you saved when you set up encryption.`)];
  return showForm({ title: t`Add this device`, label: t`Add`, content, fields: [RECOVERY_FIELD] }, (value) =>
    addThisDevice(chat, value("key")),
  );
}

/** @param {Chat} chat @param {string} recoveryKey */
export const addThisDevice = (chat, recoveryKey) =>
  chat.changeKeys(chat.client.encryption[chat.isAddress ? "setUpAddress" : "addDevice"](recoveryKey, DEVICE_NAME));

/**
 * @param {Chat} chat
 * @param {Conversation} conversation
 */
export async function encryptChat(chat, conversation) {
  if (!(await prepareDevice(chat))) return;
  const question = t`Encrypt new messages in this chat end to end? This cannot be undone.`;
  if (await confirmed(question, t`Encrypt`)) await chat.encrypt(conversation);
}

/** @type {(chat: Chat, name: string, fingerprint: string) => Node[]} */
const fingerprints = (chat, name, fingerprint) => [
  element("div", {}, element("h3", {}, name), code(fingerprint, "their-fingerprint")),
  element("div", {}, element("h3", {}, t`You`), code(chat.keys.fingerprint ?? "", "my-fingerprint")),
];

/** For a private contact, whose identity cannot change. @param {Chat} chat @param {string} name @param {string} fingerprint */
export function showFingerprints(chat, name, fingerprint) {
  const advice = paragraph(t`Compare both fingerprints with ${name}, in person or in a call.`);
  showSheet(t`Fingerprints`, advice, ...fingerprints(chat, name, fingerprint));
}

/**
 * Verifies an account's identity, or accepts it if it has changed.
 * @param {Chat} chat
 * @param {string} account
 */
export async function compareFingerprints(chat, account) {
  if (!(await prepareDevice(chat))) return;
  const [identity, name, { encryption }] = [await chat.keys.identity(account), chat.people.name(account), chat.client];
  if (!identity) return toast(t`${name} has not set up encryption.`);
  const { fingerprint, trust } = identity;
  const advice = {
    unverified: t`Compare both fingerprints with ${name}, in person or in a call.`,
    verified: t`You have verified ${name}.`,
    changed: t`${name} has a new fingerprint. They may have reset their keys, or someone may be impersonating them. Ask them over another channel.`,
  }[trust];
  const content = [paragraph(advice), ...fingerprints(chat, name, fingerprint)];
  const label = trust === "changed" ? t`Accept the change` : t`They match`;
  await showForm({ title: t`Fingerprints`, label, content, fields: [] }, async () => {
    await chat.changeKeys(encryption[trust === "changed" ? "accept" : "verify"](account, fingerprint));
    await chat.keys.identity(account);
  });
}
