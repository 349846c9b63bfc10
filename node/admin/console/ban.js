// Bans, and the erasure of an account's recent messages.

/** @import { Named } from "./lists.js" */
import { call, describe } from "./api.js";
import { action } from "./dialogs.js";
import { badge } from "./dom.js";
import { time } from "./format.js";
import { subjectOf } from "./lists.js";

/** The latest end of a ban that the API accepts, in the year 9999. */
const FOREVER_SECONDS = 253_402_300_799;

/** @type {[number, string][]} */
export const DURATIONS = [
  [3600, "1 hour"],
  [86_400, "1 day"],
  [7 * 86_400, "7 days"],
  [30 * 86_400, "30 days"],
];

/** @type {[number, string][]} */
const ERASURES = [
  [3600, "Erase those of the last hour"],
  [86_400, "Erase those of the last 24 hours"],
  [7 * 86_400, "Erase those of the last 7 days"],
];

/** @type {(account: string, seconds: number) => Promise<void>} */
async function eraseAll(account, seconds) {
  /** @type {{ seconds: number, after: string | null }} */
  const body = { seconds, after: null };
  try {
    do {
      body.after = (await call("POST /accounts/{account}/message-erasure", { account }, { body })).next;
    } while (body.after);
  } catch (cause) {
    throw new Error(`The account is banned, but messages may remain. Confirm again to continue. ${describe(cause)}`, {
      cause,
    });
  }
}

/** @param {number | null | undefined} bannedUntil In Unix milliseconds. */
export function accountStatus(bannedUntil, isDeactivated = false) {
  if (!bannedUntil) return isDeactivated ? badge("Deactivated", "bad") : badge("Active", "good");
  return badge(bannedUntil >= FOREVER_SECONDS * 1000 ? "Banned" : `Banned until ${time(bannedUntil)}`, "bad");
}

/** @param {Named} target */
export const ban = (target) =>
  action("Ban account", "PUT /accounts/{account}/block", {
    ids: { account: target.id },
    title: "Ban this account?",
    subject: subjectOf(target),
    warning: "Its sessions end, and it cannot log in. A bot's credential stays revoked after the ban.",
    fields: [
      { name: "seconds", label: "Duration", options: [["", "Until the ban is lifted"], ...DURATIONS] },
      {
        name: "erase",
        label: "Its messages",
        options: [["", "Keep"], ...ERASURES],
        hint: "Erasing cannot be undone. Open reports keep their evidence.",
      },
    ],
    body: ({ seconds }) => (seconds ? { seconds: Number(seconds) } : { untilUnixSeconds: FOREVER_SECONDS }),
    after: async ({ erase }) => erase && eraseAll(target.id, Number(erase)),
    done: "The account is banned.",
  });

/** @param {Named} target */
export const unban = (target) =>
  action("Lift ban", "DELETE /accounts/{account}/block", {
    ids: { account: target.id },
    title: "Let this account log in again?",
    subject: subjectOf(target),
    done: "The ban is lifted.",
  });

/** @param {Named} target A banned account. */
export const eraseRecent = (target) =>
  action("Erase recent messages", "POST /accounts/{account}/message-erasure", {
    ids: { account: target.id },
    title: "Erase this account's recent messages?",
    subject: subjectOf(target),
    warning: "They are erased for all their readers. This cannot be undone.",
    fields: [{ name: "erase", label: "Its messages", options: ERASURES }],
    body: ({ erase }) => ({ seconds: Number(erase) }),
    after: ({ erase }) => eraseAll(target.id, Number(erase)),
    done: "The messages are erased.",
  });
