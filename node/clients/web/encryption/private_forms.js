// The dialogs of private contacts: inviting, accepting, and the actions in a contact's details.

import { confirmed, showSheet } from "../shared/dialogs.js";
import { showForm } from "../shared/form_dialog.js";
import { button, copyLink, element, setText } from "../shared/dom.js";
import { prepareDevice, showFingerprints } from "./encryption_forms.js";
import { attempt } from "../shared/errors.js";
import { dateAndTime } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { deselect, invitation, select } from "../shared/navigation.js";
import { NAME_CHARACTERS_MAX } from "../contacts/people.js";
import { displayAddress } from "@timcluster/client";
import { contactOf, privateAccount } from "../conversations/summaries.js";

/** @import { Chat } from "../chat.js" */
/** @import { Action } from "../shared/dialogs.js" */
/** @import { Conversation } from "@timcluster/client" */

const NAME_FIELD = { name: "name", label: t`Name, which only you see`, maxLength: NAME_CHARACTERS_MAX };
const INVITATION_CHARACTERS_MAX = 4000;
const HINT = t`Servers do not store who your private contacts are. They still see your connections, so this is not anonymity.`;

/** @param {string} text */
const hint = (text) => element("p", { className: "hint" }, text);

/** Takes an invitation or its link. Mail programs break long lines. @param {string} text */
const invitationIn = (text) =>
  text
    .replace(/\s/g, "")
    .replace(/^.*#private=/, "")
    .replace(/%3A/i, ":");

/** @param {Chat} chat */
export async function invitePrivately(chat) {
  if (!(await prepareDevice(chat))) return;
  const form = { title: t`Invite a private contact`, label: t`Create`, content: [hint(HINT)], fields: [NAME_FIELD] };
  await showForm(form, async (value) => {
    const { contacts } = await chat.loadPrivate();
    const { contact, text, expiresMs } = await contacts.invite(value("name"));
    const field = element("input", { value: text, readOnly: true, ariaLabel: t`Private invitation` });
    const state = element("p", { className: "hint", role: "status" });
    const copy = button(t`Copy`, async () => setText(state, await copyLink(text, t`The invitation is copied.`)));
    const link = button(t`Copy as a link for users of this server`, async () =>
      setText(state, await copyLink(invitation("private", text))),
    );
    const advice = t`Send this to one person over another channel. It works once, until ${dateAndTime.format(expiresMs)}, and is not shown again.`;
    const line = element("div", { className: "line" }, field, copy);
    const sheet = showSheet(t`Private invitation`, hint(advice), line, link, state);
    sheet.addEventListener("close", () => select({ account: privateAccount(contact) }));
    field.select();
  });
}

/** Opening a link must not accept by itself. @param {Chat} chat */
export async function acceptPrivately(chat, text = "") {
  if (!(await prepareDevice(chat))) return;
  const field = { name: "invitation", label: t`Private invitation`, value: text, maxLength: INVITATION_CHARACTERS_MAX };
  const form = { title: t`Accept a private invitation`, label: t`Accept`, content: [hint(HINT)] };
  await showForm({ ...form, fields: [field, NAME_FIELD] }, async (value, show) => {
    const [{ contacts }, pasted] = [await chat.loadPrivate(), invitationIn(value("invitation"))];
    const { host } = new URL((await contacts.inspect(pasted)).url);
    const question = t`This contact uses ${host}. Your browser will connect to that server, which sees your IP address.`;
    if (host !== new URL(chat.client.url).host && !(await confirmed(question, t`Connect`))) {
      throw new Error(t`Nothing has changed.`);
    }
    show({ account: privateAccount(await contacts.accept(pasted, value("name"))) });
  });
}

/** Returns what the details show under the name. @param {Chat} chat @param {Conversation} conversation */
export function privateIdentity(chat, conversation) {
  const { account, url } = chat.private?.find(conversation) ?? {};
  return account && url ? t`Says they are ${displayAddress(account)} at ${url}` : "";
}

/** @param {Chat} chat @param {Conversation} conversation @returns {Action[]} */
export function privateActions(chat, conversation) {
  const contacts = chat.private?.contacts;
  const current = () => chat.private?.find(conversation);
  const [id, contact, name] = [contactOf(conversation), current(), chat.people.name(conversation.account ?? "")];
  if (!contacts || !contact) return [];
  const rename = () =>
    showForm({ title: t`Rename`, label: t`Save`, fields: [{ ...NAME_FIELD, value: contact.name }] }, (value) =>
      contacts.rename(id, value("name")),
    );
  const compare = () => showFingerprints(chat, name, current()?.fingerprint ?? "");
  const isInvitation = contact.state === "invited" || contact.state === "expired";
  const [label, question] = isInvitation
    ? [t`Withdraw the invitation`, t`Withdraw the invitation for ${name}?`]
    : [
        t`Block`,
        t`Block ${name}? This deletes the contact and your messages on all your devices, and cannot be undone.`,
      ];
  const block = async () =>
    (await confirmed(question, label)) && attempt(contacts.block(id).then(() => deselect(conversation)));
  return [
    ...(contact.fingerprint ? [{ label: t`Compare fingerprints`, run: compare }] : []),
    { label: t`Rename`, run: rename },
    { label, run: block, danger: true },
  ];
}
