// The dialog that a person's name opens.

import { displayAddress } from "@timcluster/client";
import { report } from "../on_demand.js";
import { confirmed, showSheet } from "../shared/dialogs.js";
import { buttonList, drawAvatar, element, keepFocus, setText } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { select } from "../shared/navigation.js";
import { contactText } from "./contact_text.js";

/** @import { Chat } from "../chat.js" */
/** @import { Action } from "../shared/dialogs.js" */

/** @param {Action} action */
export const toButton = ({ label, run, danger }) => ({ key: label, label, run, className: danger ? "danger" : "" });

/**
 * Returns the actions that change the user's relation to an account.
 * @param {Chat} chat
 * @param {string} account
 * @returns {Action[]}
 */
export function contactActions(chat, account) {
  const { client, people } = chat;
  const { contact } = chat.summary({ account });
  if (contact === "self" || people.isDeleted(account)) return [];
  /** @type {(label: string, call: "addFriend" | "removeFriend" | "block", question?: string) => Action} */
  const action = (label, call, question) => ({
    label,
    danger: Boolean(question),
    async run() {
      if (question && !(await confirmed(question, label))) return;
      await attempt(chat.apply(client[call](account)), call === "addFriend" ? "friend" : undefined);
    },
  });
  const name = people.name(account);
  const question = t`Block ${name}? They can no longer write to you, call, mention or invite you, and a private chat with them is hidden. You still see their messages in rooms that you share. Unblocking does not restore a friendship.`;
  const block = action(t`Block`, "block", question);
  if (contact === "blocked") return [action(t`Unblock`, "removeFriend")];
  if (contact === "friend") return [action(t`Remove friend`, "removeFriend", t`Remove ${name}?`), block];
  if (contact === "outgoing") return [block];
  return [action(contact === "incoming" ? t`Accept friend request` : t`Add friend`, "addFriend"), block];
}

/**
 * @param {Chat} chat
 * @param {string} account Not the user's own.
 * @param {() => void} [leave] Closes the dialog below this one, before the person's chat opens.
 */
export function showPerson(chat, account, leave) {
  const { people } = chat;
  const [avatar, name] = [element("span"), element("strong", { dir: "auto" })];
  const state = element("p", { className: "hint", role: "status" });
  const address = element("code", {}, displayAddress(account));
  const handle = element("p", { className: "handle", dir: "auto", title: t`Verified by the sign-on provider` });
  const options = element("div", { className: "options" });
  const dialog = showSheet(
    t`Profile`,
    element("div", { className: "profile" }, avatar, name, handle, address, state),
    options,
  );
  dialog.classList.add("person");
  const drawActions = buttonList(options);

  function write() {
    dialog.close();
    leave?.();
    select({ account });
  }

  function draw() {
    const summary = chat.summary({ account });
    const subject = chat.subject(summary);
    drawAvatar(avatar, subject);
    setText(name, subject.name);
    setText(handle, people.profile(account)?.handle ?? "");
    handle.hidden = !handle.textContent;
    address.hidden = !chat.needsIds;
    setText(state, people.isDeleted(account) ? t`This account was deleted.` : contactText(chat, account));
    const actions = [
      { label: t`Send a message`, run: write },
      ...contactActions(chat, account),
      { label: t`Report`, run: () => attempt(report(chat, { account })), danger: true },
    ];
    keepFocus(() => drawActions(people.isDeleted(account) ? [] : actions.map(toButton)));
  }

  chat.watchers.add(draw);
  dialog.addEventListener("close", () => chat.watchers.delete(draw));
  // The server reports changes only of friends' profiles, and the list omits a hidden friend or block.
  people.refresh(account);
  if (!chat.hidden) chat.loadHidden().catch(() => {});
  draw();
}
