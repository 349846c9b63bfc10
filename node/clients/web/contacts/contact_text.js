// The line below a person's name.

import { t } from "../shared/i18n.js";

/** @param {import("../chat.js").Chat} chat @param {string} account */
export function contactText(chat, account) {
  const { contact } = chat.summary({ account });
  if (chat.people.isDeleted(account)) return "";
  if (contact === "outgoing") return t`friend request sent`;
  // A bot needs no connection to answer.
  if (chat.people.profile(account)?.bot) return t`Bot`;
  if (contact === "incoming") return t`wants to be your friend`;
  const isColleague = chat.directory?.enabled && chat.directory.nonFriendMessages;
  if (contact === "none") return chat.synced && !isColleague ? t`not a friend` : "";
  if (contact !== "friend") return "";
  const status = chat.people.online.get(account);
  return status === undefined ? t`offline` : status ? t`online · ${status}` : t`online`;
}
