// Turns errors into sentences for users. The codes follow in brackets, for `tim explain`.

import { toast } from "./dom.js";
import { language, t } from "./i18n.js";
import { isDeviceRemoved, TimError } from "@timcluster/client";

/** @import { Conversation } from "@timcluster/client" */
/** @import { TimelineItem } from "@timcluster/client/app" */

/** Keys are a code, a context and a code, a catalogue code, or one with its cause. Other errors show the server's own text. */
export const SENTENCES = new Map([
  ["login 4102", t`The name or password is wrong, or the account is blocked.`],
  ["4106", t`There is no account with this name or address.`],
  ["4108", t`This room has been deleted.`],
  ["4117", t`You are already friends.`],
  ["5103", t`The database is unavailable. Try again later.`],
  ["5104", t`The server is busy. Try again in a moment.`],
  ["login 4101", t`This name is taken. Log in, or choose another name.`],
  ["login 4105", t`The name or password is wrong, or the account is blocked.`],
  ["login 4111", t`This account has just logged in elsewhere. Wait a few seconds and try again.`],
  ["login 4115", t`Your session has expired. Log in again.`],
  ["friend 4105", t`You cannot add this account, or your own.`],
  ["friend 4110", t`This account has blocked you.`],
  ["direct 4105", t`Only friends can message each other.`],
  ["join 4101", t`You are already a member, or have just asked to join.`],
  ["join 4104", t`There is no room with this ID.`],
  ["join 4106", t`There is no room with this ID.`],
  ["join 4110", t`You are banned from this room.`],
  ["member 4101", t`This account is already a member.`],
  ["member 4110", t`This account has blocked you or the room, or the room has banned you.`],
  ["link 4110", t`You are banned from this room.`],
  ["pin 4111", t`A chat can have 10 pinned messages. Unpin one first.`],
  ["TIM-P109 the account is not in the room", t`You are not a member of this room.`],
  ["TIM-P112", t`This server does not store files.`],
  ["TIM-P132", t`The invitation has expired or was withdrawn. Ask for a new one.`],
  ["TIM-P141", t`You have added too many private contacts today. Try again tomorrow.`],
  ["TIM-P156", t`You need an invitation code to register. Ask an administrator for one.`],
  ["TIM-P157", t`This invitation code is wrong, expired or used up. If you have already registered, log in.`],
  ["TIM-P225", t`You have sent too much today. Try again later.`],
  ["TIM-P226", t`This message is too long. Split it.`],
  ["password 4102", t`The password is wrong.`],
  ["password 4105", t`The password is wrong.`],
  ["stream 4104", t`This is not a stream ID.`],
  ["stream 5101", t`There is no such stream, or it has ended.`],
]);

/** These catalogue codes cover many causes, which the code and the context tell apart. Others name the cause. */
const GENERAL = new Set([undefined, "TIM-P104", "TIM-P109", "TIM-P110"]);

const HOOK_REFUSAL = "TIM-P129";
/** These refusals are "cause: remedy", and the remedy is for the developers of clients. */
const WITH_REMEDY = /^(TIM-P1(?:09|10) .*?): .*/s;
/** A clause that names a command or a field of the protocol, and the name of a setting. */
const JARGON =
  /[:;,][^:;,]*\b(?:command|rtype|ntype|odType) \d.*| \([a-z_]+\.[a-z_]+.*?\)| because [a-z_]+\.[a-z_]+ .*/gs;

/** By the reason of an encryption error. The SDK's own text names accounts by their addresses. */
const ENCRYPTION = new Map([
  ["peerNotSetUp", t`This account has not set up encryption. Ask its owner to do so in the account settings.`],
  ["keysUnavailable", t`This account's server is not responding. Try again later.`],
  ["identityChanged", t`A contact's fingerprint has changed. Review it in the chat's details.`],
  [
    "fingerprintMismatch",
    t`The fingerprint is not the one that the server has for this account. Compare them in person.`,
  ],
  ["mistypedAddress", t`This address has a typo. Copy it again from its owner.`],
  ["malformedAddress", t`This is not a complete address. It starts with timc1 and has 63 characters.`],
  ["damagedInvitation", t`This invitation is damaged or incomplete. Copy all of it again.`],
  ["expiredInvitation", t`This invitation has expired. Ask for a new one.`],
  ["usedInvitation", t`This invitation has already been used. Ask for a new one.`],
  ["withdrawnInvitation", t`This invitation was withdrawn. Ask for a new one.`],
  ["ownInvitation", t`This is your own invitation. Send it to your contact.`],
  ["mailboxesUnreachable", t`The server is unreachable, or does not offer private contacts. Try again later.`],
  ["insecureUrl", t`This contact’s server does not encrypt connections, so this page cannot use it.`],
  ["messageTooLong", t`This message is too long. Split it.`],
  ["notReady", t`This device has no encryption keys. Add it in the account settings.`],
]);

/** Precedes the server's text, which is English, on a page in another language. */
const SUMMARIES = new Map([
  [4104, t`The request is invalid.`],
  [4105, t`This is not allowed.`],
  [4107, t`This server has turned that off.`],
  [4109, t`It does not exist any more.`],
  [4110, t`You are blocked.`],
  [4111, t`A limit was reached.`],
]);

/** The SDK's explanations of the reasons that a user can act on, for translation. */
const UNREADABLE = new Map([
  ["unsupportedVersion", t`This message needs a newer client.`],
  ["noKey", t`This message was not encrypted for you. It may predate your admission or an identity reset.`],
  ["deviceNotReady", t`This device cannot read encrypted messages. Enter the recovery key.`],
  ["identityChanged", t`The sender's identity has changed. Accept the new one to read this message.`],
]);

/** @param {string} hosts */
export const movedText = (hosts) =>
  t`Your address has moved to ${hosts}. Log in there, with your account or your recovery key.`;

const outdatedText = () => t`The server may have lost the message that this refers to. Check the chat and try again.`;

/**
 * Returns a function for an action on a message that is chosen now. After a rewind, it tells the user and returns false.
 * @param {{rewinds: number}} thread
 */
export function watchRewinds(thread) {
  const { rewinds } = thread;
  return () => {
    if (rewinds !== thread.rewinds) toast(outdatedText());
    return rewinds === thread.rewinds;
  };
}

/** @param {string} summary @param {string} english */
const withSummary = (summary, english) => (language === "en" ? english : `${summary} ${english}`);

/** @param {{reason: string, explanation: string}} unreadable */
export const whyUnreadable = ({ reason, explanation }) =>
  UNREADABLE.get(reason) ?? withSummary(t`This message cannot be verified.`, explanation);

/**
 * @param {unknown} error
 * @param {string} [context]
 */
export function describe(error, context) {
  if (!(error instanceof TimError)) return error instanceof Error ? error.message : String(error);
  if (isDeviceRemoved(error)) return t`This device was removed. Its messages and keys are erased.`;
  if (error.kind === "loggedOut") {
    return t`You were logged out by a login elsewhere, a password change or an administrator.`;
  }
  // The server's text ends with the new home's URL or ID.
  if (error.timCode === "TIM-P214") return movedText(error.message.replace(/^.* (wss?:\/\/)?|\/.*/g, ""));
  if (error.retryAfterMs) return t`Slow mode is on. Wait ${Math.ceil(error.retryAfterMs / 1000)} s and try again.`;
  if (error.reason === "rewind") return outdatedText();
  if (error.code === undefined && !error.reason && (error.kind === "timeout" || error.kind === "disconnected")) {
    return t`The server is not responding. Check your connection and try again.`;
  }
  // The sentences for logins and outages hold for every cause.
  const isGeneral = GENERAL.has(error.timCode) || context === "login" || error.temporary;
  const byCode = isGeneral ? (SENTENCES.get(`${context} ${error.code}`) ?? SENTENCES.get(`${error.code}`)) : undefined;
  // A send hook's own text stays whole.
  const message =
    error.timCode && error.timCode !== HOOK_REFUSAL
      ? error.message.replace(WITH_REMEDY, "$1").replace(JARGON, "")
      : error.message;
  const known =
    ENCRYPTION.get(error.reason ?? "") ?? SENTENCES.get(error.timCode ?? "") ?? byCode ?? SENTENCES.get(message);
  const text = message.slice(error.timCode?.length).trim();
  const codes = [error.code, error.timCode].filter(Boolean).join(" ");
  const summary = SUMMARIES.get(error.code ?? 0) ?? t`That did not work.`;
  return `${known ?? withSummary(summary, text.charAt(0).toUpperCase() + text.slice(1))}${codes && ` (${codes})`}`;
}

/** @param {TimelineItem} item It has failed. @param {Conversation} conversation */
export function whyFailed({ error = "", cause, failureCode }, { account }) {
  if (cause) return describe(new TimError(cause.kind, error, cause), account === undefined ? "room" : "direct");
  if (failureCode === "targetLost") return outdatedText();
  // A reason that the page has stored is a sentence already.
  const isFromLayer = failureCode === "interrupted" && /^[a-z]/.test(error);
  return isFromLayer ? t`The page was closed before the server confirmed it.` : error;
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
