// Turns errors into sentences for users. The codes follow in brackets, for `tim explain`.

import { toast } from "./dom.js";
import { TimError } from "./sdk/index.js";

/** Keys are a code, or a context and a code. Other errors show the server's own text. */
const SENTENCES = new Map([
  ["login 4102", "The name or password is wrong, or the account is blocked."],
  ["4106", "There is no account with this name or address."],
  ["4108", "This room has been deleted."],
  ["4117", "You are already friends."],
  ["5103", "The database is unavailable. Try again later."],
  ["5104", "The server is busy. Try again in a moment."],
  ["login 4101", "This name is taken. Log in, or choose another name."],
  ["login 4105", "The name or password is wrong, or the account is blocked."],
  ["login 4111", "This account has just logged in elsewhere. Wait a few seconds and try again."],
  ["login 4115", "Your session has expired. Log in again."],
  ["friend 4105", "You cannot add this account, or your own."],
  ["friend 4110", "This account has blocked you."],
  ["direct 4105", "Only friends can message each other."],
  ["join 4101", "You are already a member, or have just asked to join."],
  ["join 4104", "There is no room with this ID."],
  ["join 4106", "There is no room with this ID."],
  ["join 4110", "You are banned from this room."],
  ["member 4101", "This account is already a member."],
  ["member 4110", "This account has blocked you or the room, or the room has banned you."],
  ["password 4102", "The password is wrong."],
  ["password 4105", "The password is wrong."],
  ["stream 4104", "This is not a stream ID."],
  ["stream 5101", "There is no such stream, or it has ended."],
]);

/** By the reason of an encryption error. The SDK's own text names accounts by their addresses. */
const ENCRYPTION = new Map([
  ["peerNotSetUp", "This account has not set up encryption. Ask its owner to do so in the account settings."],
  ["keysUnavailable", "This account's server is not responding. Try again later."],
  ["identityChanged", "A contact's fingerprint has changed. Review it in the chat's details."],
  [
    "fingerprintMismatch",
    "The fingerprint is not the one that the server has for this account. Compare them in person.",
  ],
  ["notReady", "This device has no encryption keys. Add it in the account settings."],
]);

/**
 * @param {unknown} error
 * @param {string} [context]
 */
export function describe(error, context) {
  if (!(error instanceof TimError)) return error instanceof Error ? error.message : String(error);
  if (error.kind === "loggedOut") {
    return "You were logged out by a login elsewhere, a password change or an administrator.";
  }
  if (error.code === undefined && (error.kind === "timeout" || error.kind === "disconnected")) {
    return "The server is not responding. Check your connection and try again.";
  }
  const known =
    ENCRYPTION.get(error.reason ?? "") ?? SENTENCES.get(`${context} ${error.code}`) ?? SENTENCES.get(`${error.code}`);
  const text = error.message.slice(error.timCode?.length).trim();
  const codes = [error.code, error.timCode].filter(Boolean).join(" ");
  return `${known ?? text.charAt(0).toUpperCase() + text.slice(1)}${codes && ` (${codes})`}`;
}

/**
 * Shows the error if `work` fails, unless a logout is the cause. Resolves to whether it succeeded.
 * @param {Promise<unknown>} work
 * @param {string} [context]
 */
export async function attempt(work, context) {
  try {
    await work;
    return true;
  } catch (error) {
    const isLogout = error instanceof TimError && (error.kind === "closed" || error.kind === "loggedOut");
    if (!isLogout) toast(describe(error, context));
    return false;
  }
}
