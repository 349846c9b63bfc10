// The line below a person's name.

import { t } from "../shared/i18n.js";

/** @param {import("../chat.js").Chat} chat @param {string} account */
export function contactText(chat, account) {
  const { contact } = chat.summary({ account });
  if (chat.people.isDeleted(account)) return "";
  const { bot, deactivated } = chat.people.profile(account) ?? {};
  if (deactivated) return t`deactivated`;
  if (contact === "outgoing") return t`friend request sent`;
  // A bot needs no connection to answer.
  if (bot) return t`Bot`;
  if (contact === "incoming") return t`wants to be your friend`;
  const { enabled, nonFriendMessages, presence } = chat.directory ?? {};
  if (contact === "none" && !presence) return chat.synced && !(enabled && nonFriendMessages) ? t`not a friend` : "";
  if (contact !== "friend" && contact !== "none") return "";
  const status = chat.people.online.get(account);
  return status === undefined ? t`offline` : status ? t`online · ${status}` : t`online`;
}
