// The page's location after `#`: the open conversation, or an invitation.

/** @import { Conversation } from "@timcluster/client" */

/** @param {"account" | "room" | "mid" | "by" | "add" | "join" | "link" | "key" | "private" | "code"} name */
export const parameter = (name) => new URLSearchParams(location.hash.slice(1)).get(name) || undefined;

/** @param {Conversation} conversation @param {number} [mid] The message to show. */
export function hashOf({ account, room = "" }, mid) {
  const hash = account === undefined ? `#room=${encodeURIComponent(room)}` : `#account=${encodeURIComponent(account)}`;
  return mid ? `${hash}&mid=${mid}` : hash;
}

/** @returns {Conversation | undefined} */
export function selected() {
  const [account, room] = [parameter("account"), parameter("room")];
  return account ? { account } : room ? { room } : undefined;
}

/**
 * Adds a history entry, so that the browser's back button works.
 * @param {Conversation} [conversation]
 * @param {number} [mid] The message to show.
 */
export function select(conversation, mid) {
  location.hash = conversation ? hashOf(conversation, mid) : "";
}

/**
 * A direct chat's link names both accounts, so that it works for either.
 * @param {Conversation} conversation @param {number} mid @param {string} me
 */
export function messageLink(conversation, mid, me) {
  const by = conversation.account === undefined ? "" : `&by=${encodeURIComponent(me)}`;
  return new URL(`${hashOf(conversation, mid)}${by}`, location.href).href;
}

/** @param {Conversation} conversation */
const isSelected = (conversation) => location.hash.split("&")[0] === hashOf(conversation);

/** Returns to the list, unless the user has opened another conversation. @param {Conversation} conversation */
export function deselect(conversation) {
  if (isSelected(conversation)) select();
}

/** Sets the message that a reload shows, without a history entry or an event. @param {Conversation} conversation @param {number} [mid] */
export function keepTarget(conversation, mid) {
  if (isSelected(conversation)) history.replaceState(null, "", hashOf(conversation, mid));
}

/** Removes the location without a history entry or an event. */
export const clearHash = () => history.replaceState(null, "", location.pathname + location.search);

/**
 * @param {"add" | "join" | "link" | "private"} kind A friend request, a room's ID, the token of a room's link, or a private invitation.
 * @param {string} id
 * @param {string} [fingerprint] The inviting account's.
 */
export function invitation(kind, id, fingerprint) {
  const key = fingerprint ? `&key=${fingerprint.replaceAll(" ", "")}` : "";
  return new URL(`#${kind}=${encodeURIComponent(id)}${key}`, location.href).href;
}
