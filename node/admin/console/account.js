// One account or bot.

/** @import { Field } from "./dialogs.js" */
/** @import { Device, Routes, View } from "./types.d.ts" */
import { call, may } from "./api.js";
import { accountStatus, ban, eraseRecent, unban } from "./ban.js";
import { action, domainLabel } from "./dialogs.js";
import { actions, badge, card, element, fact, isolated, saveAs, temporaryUrl } from "./dom.js";
import { integer, size, time } from "./format.js";
import { identityCards, logoutCaveat } from "./identities.js";
import { linkTo, namedRoom, PAGE_SIZE, subjectOf, table, withHandle } from "./lists.js";
import { reportsAbout } from "./reports.js";

/** The browser holds the whole export until it is saved. */
const EXPORT_BYTES_MAX = 256 * 1024 * 1024;

/** @type {Field} */
export const PASSWORD = {
  name: "password",
  label: "Password",
  type: "password",
  required: true,
  minLength: 8,
  hint: "At least 8 characters.",
  autocomplete: "new-password",
};

/** Returns 80 random bits in characters that are hard to confuse. */
function randomPassword() {
  const pick = (/** @type {number} */ byte) => "abcdefghijkmnpqrstuvwxyz23456789"[byte % 32];
  const group = () => Array.from(crypto.getRandomValues(new Uint8Array(4)), pick).join("");
  return Array.from({ length: 4 }, group).join("-");
}

/** @type {(account: string, subject: string, caveat: string) => (HTMLElement | "")[]} */
const personActions = (account, subject, caveat) => [
  action("Set password", "PUT /accounts/{account}/password", {
    ids: { account },
    title: "Replace the password?",
    subject,
    warning: "All sessions of the account end.",
    fields: [
      {
        ...PASSWORD,
        type: "text",
        autocomplete: "off",
        value: randomPassword(),
        hint: "Give it to the user, or enter another of at least 8 characters.",
      },
      {
        name: "temporary",
        label: "After the next login",
        options: [
          ["yes", "Ask the user to replace it"],
          ["", "Keep it"],
        ],
      },
    ],
    body: ({ password, temporary }) => ({ password, temporary: temporary ? true : undefined }),
    done: "The password is set.",
  }),
  action("Log out", "DELETE /accounts/{account}/sessions", {
    ids: { account },
    title: "Log this account out?",
    subject,
    warning: `Its sessions end on all devices. The user can log in again.${caveat}`,
    done: "The account is logged out.",
  }),
];

/** @type {(account: string, subject: string, domain: string) => (HTMLElement | "")[]} */
const botActions = (account, subject, domain) => [
  action("Replace credential", "POST /accounts/{account}/bot-credentials", {
    ids: { account },
    title: "Replace the bot's credential?",
    subject,
    warning:
      "The current credential of its device “bot” stops working. A paused webhook resumes, unless the bot is banned.",
    body: () => ({ device: "bot", domain: domain || undefined }),
    secrets: ({ token }) => ({ Credential: token }),
    done: "The credential is replaced.",
  }),
  action("Set webhook", "PUT /accounts/{account}/webhook", {
    ids: { account },
    title: "Send the bot's events to a URL",
    subject,
    fields: [
      {
        name: "url",
        label: "Webhook URL",
        type: "url",
        required: true,
        hint: "This replaces an earlier URL and its secret.",
      },
    ],
    body: (values) => values,
    secrets: ({ secret }) => ({ "Webhook secret": secret }),
    done: "The webhook is set.",
  }),
  action("Remove webhook", "DELETE /accounts/{account}/webhook", {
    ids: { account },
    title: "Remove the bot's webhook?",
    subject,
    warning: "Its endpoint receives no more events.",
    done: "The webhook is removed.",
  }),
];

/** @type {(account: string, devices: Device[]) => Promise<HTMLElement[]>} */
async function botFacts(account, devices) {
  const { origin, paused } = await call("GET /accounts/{account}/webhook", { account });
  const hasCredential = devices.some((device) => device.bot && device.credentialExpiresUnixMillis);
  const delivery = paused ? badge("Paused", "bad") : badge("Enabled", "good");
  return [
    fact("Credential", hasCredential ? badge("Valid", "good") : badge("Revoked or expired", "bad")),
    origin ? fact("Webhook", delivery, origin) : fact("Webhook", "None"),
  ];
}

/** @type {(account: string, device: Device) => Record<string, Node | string>} */
const deviceRow = (account, { id, resource, bot, online, lastLoginUnixMillis }) => ({
  Device: isolated(resource || id),
  "Last login": online ? badge("Online", "good") : time(lastLoginUnixMillis),
  Actions: actions(
    action("Remove device", "DELETE /accounts/{account}/devices/{device}", {
      ids: { account, device: id },
      title: "Remove this device?",
      subject: resource || id,
      warning: bot
        ? "Its bot credential stops working. A bot without a credential gets no events at its webhook."
        : "It is logged out, and counts as a new device at its next login.",
      done: "The device is removed.",
    }),
  ),
});

/**
 * Saves nothing unless every page has arrived, because a part would pass for the whole export.
 * @type {(account: string, first: Routes["GET /accounts/{account}/export"]) => Promise<void>}
 */
async function saveExport(account, first) {
  let page = first;
  const parts = [new Blob([page.lines])];
  while (page.next) {
    if (parts.reduce((bytes, part) => bytes + part.size, 0) > EXPORT_BYTES_MAX)
      throw new Error(`The export is larger than ${size(EXPORT_BYTES_MAX)}. Use tim accounts export.`);
    page = await call("GET /accounts/{account}/export", { account, after: page.next });
    parts.push(new Blob([page.lines]));
  }
  saveAs(temporaryUrl(new Blob(parts, { type: "application/octet-stream" })), `${account}.jsonl`);
}

/** @type {View} */
export async function accountView({ id: account = "" }) {
  const [state, profile, { devices }, sessions, rooms] = await Promise.all([
    call("GET /accounts/{account}", { account }),
    call("GET /accounts/{account}/profile", { account }),
    call("GET /accounts/{account}/devices", { account }),
    // The page stays usable while the account's presence is unavailable.
    call("GET /accounts/{account}/sessions", { account }).then(
      ({ sessions }) => integer(sessions.length),
      () => "Unknown",
    ),
    table(
      "It is in no room.",
      async (cursor) => {
        const { rooms, next } = await call("GET /accounts/{account}/rooms", { account, cursor, limit: PAGE_SIZE });
        return [await Promise.all(rooms.map(namedRoom)), next];
      },
      (room) => ({ Room: linkTo("rooms", room) }),
    ),
  ]);
  const reports = may("GET /reports") ? await reportsAbout(account) : [];
  const target = { id: account, name: profile.nickname || profile.name || account, exists: true };
  const subject = subjectOf({ ...target, name: withHandle(target.name, profile.handle) });
  const signOn = profile.bot ? undefined : await call("GET /accounts/{account}/identities", { account });
  const buttons = actions(
    profile.nameLocked
      ? ""
      : action("Rename", "PATCH /accounts/{account}/profile", {
          ids: { account },
          title: "Change the display name",
          fields: [{ name: "nickname", label: "Display name", value: profile.nickname ?? "", required: true }],
          body: (values) => values,
          done: "The name is changed.",
        }),
    ...(profile.bot
      ? botActions(account, subject, state.domain)
      : personActions(account, subject, logoutCaveat(signOn))),
    ...(state.blockedUntilUnixMillis
      ? [unban(target), eraseRecent(target)]
      : [ban({ ...target, name: withHandle(target.name, profile.handle) })]),
    action("Export data", "GET /accounts/{account}/export", {
      ids: { account },
      title: "Download this account's data?",
      subject,
      warning:
        "The file holds its profile, devices, contacts, rooms and sent messages, without their attachments. " +
        "Encrypted messages stay encrypted. The audit log records the export.",
      after: (_, first) => saveExport(account, first),
      done: "The export is complete.",
    }),
    action("Delete account", "DELETE /accounts/{account}", {
      ids: { account },
      title: "Delete this account?",
      subject,
      warning: "Its profile, contacts and memberships are erased. Open reports about it stay. This cannot be undone.",
      fields: [
        {
          name: "messages",
          label: "Its sent messages",
          options: [
            ["erase", "Erase"],
            ["keep", "Keep for their recipients"],
          ],
        },
      ],
      parameters: (values) => values,
      next: () => (profile.bot ? "#bots" : "#accounts"),
      done: "The account is being deleted.",
    }),
  );
  const facts = element(
    "dl",
    "facts",
    fact(profile.bot ? "Bot ID" : "Account ID", account),
    profile.handle ? fact("Verified handle", profile.handle) : "",
    state.domain && fact(domainLabel(), state.domain),
    fact("Created", time(state.createdUnixMillis)),
    fact("Sessions", sessions),
    fact("Status", accountStatus(state.blockedUntilUnixMillis, profile.deactivated)),
    ...(profile.bot ? await botFacts(account, devices) : []),
  );
  const deviceTable = await table(
    "It has no named devices.",
    async () => [devices],
    (device) => deviceRow(account, device),
  );
  return [
    card(target.name, [], facts, buttons),
    card("Devices", [], deviceTable),
    ...(signOn ? await identityCards(account, subject, signOn) : []),
    card("Rooms", [], rooms),
    ...reports,
  ];
}
