// Turns the node's refusals of a sign-on into sentences for users.

// biome-ignore lint/style/noRestrictedImports: the bundle omits it from the index
import { SignOnError } from "../../typescript/src/sign_on.ts";
import { dateAndTime } from "../shared/format.js";
import { t } from "../shared/i18n.js";

/** By the reason of a refused sign-on. */
const SIGN_ON = new Map([
  ["reauthenticate", t`The session has ended. Log in again.`],
  ["wrongPassword", t`The name or password is wrong, or the account is blocked.`],
  ["denied", t`The login was cancelled, or the provider has refused it.`],
  ["notAllowed", t`You have no access to this chat. Ask an administrator for it.`],
  ["banned", t`Your account is banned. Ask an administrator if that is a mistake.`],
  ["deleted", t`Your account was deleted. Ask an administrator for a new one.`],
  ["rateLimited", t`The server is busy. Try again in a moment.`],
]);
/** A ban without an end has one in a far future. */
const BAN_SHOWN_MAX_MS = 50 * 365 * 86_400_000;

/** @param {SignOnError} error */
function describeSignOn({ reason = "", message, timCode, until, setting, user }) {
  if (reason === "notAllowed" && user) {
    return `${t`${user} has no access to this chat. Ask an administrator for it, or log in with another account.`} (${timCode})`;
  }
  const hasEnd = reason === "banned" && until && until < Date.now() + BAN_SHOWN_MAX_MS;
  const known = hasEnd ? t`Your account is banned until ${dateAndTime.format(until)}.` : SIGN_ON.get(reason);
  const text = known ?? t`Single sign-on failed: ${message.slice(timCode?.length).trim()}.`;
  const advised =
    !known && setting && !text.includes(setting) ? t`${text} An administrator should check ${setting}.` : text;
  return timCode ? `${advised} (${timCode})` : advised;
}

/** @param {unknown} error */
export const explained = (error) =>
  error instanceof SignOnError ? new Error(describeSignOn(error), { cause: error }) : error;
