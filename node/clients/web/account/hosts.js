// Tells the user of an address which of its hosts is down, and what depends on it.

import { displayAddress } from "@timcluster/client";
import { byId, setText, toast } from "../shared/dom.js";
import { describe, SENTENCES } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { hostName } from "../shared/server.js";

/** @import { Chat } from "../chat.js" */
/** @import { NetworkStatus } from "@timcluster/client" */

/** A write normally reaches the other host sooner, and is then never marked. */
const MARK_AFTER_MS = 4000;
/** How often a session at the standby asks about the home. */
const CHECK_MS = 5000;
/** The files that one check looks for. */
const FILES_MAX = 20;
const AT_STANDBY = t`Your network chats continue at your standby server.`;
export const STANDBY_STATES = {
  copying: t`Your standby server is copying your chats.`,
  active: t`Your standby server takes over if the other one fails.`,
  full: t`Your standby server has no room for your chats. Tell your administrator.`,
  ending: t`Your standby server will delete its copy of your chats after 30 days. Add another one.`,
};

// Only a federated server returns these errors, and its page loads this module first.
SENTENCES.set(
  "TIM-P212",
  t`Your standby server waits for your own server to confirm your access. Nothing is lost. If your server is gone for good, join the network on another one with your recovery key.`,
);
SENTENCES.set(
  "TIM-P213",
  t`Your recovery key cannot log in. Log in to your account on your own server, or ask its administrator.`,
);
SENTENCES.set("TIM-P273", t`This file is on a server that is down. Try again when it is back.`);

/** @param {NetworkStatus} status */
const lostHost = ({ hosts, unreachable }) => hosts.find(({ id }) => unreachable?.includes(id));

/** @param {NetworkStatus} status */
function standbyText(status) {
  const [lost, { standby, standbyState }] = [lostHost(status), status];
  if (lost && lost.id !== standby?.id) return `${t`${hostName(lost)} does not respond.`} ${AT_STANDBY}`;
  if (lost) return t`Your standby server does not respond, so it cannot take over. If it is gone for good, replace it.`;
  return standbyState ? STANDBY_STATES[standbyState] : "";
}

/** Keeps `chat.waiting` current. @param {Chat} chat */
function markWaiting(chat) {
  const { client } = chat;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  const show = () => {
    chat.waiting = client.network.waiting;
    chat.changed();
  };
  client.on("waiting", (all) => {
    if (all.length === 0) timer = void clearTimeout(timer);
    if (chat.waiting.length > 0) show();
    else if (all.length > 0) timer ??= setTimeout(show, MARK_AFTER_MS);
  });
}

/** Adds the own files of the opened chats to `chat.isFileStranded`, once each. @param {Chat} chat */
async function findStrandedFiles(chat) {
  const files = [...chat.threads.values()].flatMap(({ timeline: { conversation }, items }) =>
    items.flatMap(({ from, state, mid, attachment }) => {
      const isNew = attachment && from === chat.me && state === "sent" && !chat.isFileStranded.has(attachment.id);
      return isNew ? { conversation, mid, id: attachment.id } : [];
    }),
  );
  for (const { conversation, mid, id } of files.slice(-FILES_MAX)) {
    const found = await chat.client.downloadUrl(conversation, mid).catch((error) => error);
    chat.isFileStranded.set(id, found.timCode === "TIM-P273");
  }
}

/**
 * Follows the hosts for as long as the address's session lasts.
 * @param {Chat} chat
 * @param {(note: string) => void} showNote Gets what the user must know about the connection, or an empty string.
 * @param {boolean} [hasAccount] Whether this is the home's page. At another, using the standby is no news.
 */
export function watchHosts(chat, showNote, hasAccount = false) {
  const { client } = chat;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  let changes = 0;
  let hasWarned = false;
  /** A host's refusal stays until the next login, because the attempts alternate between the hosts. */
  let refusal = "";

  async function check() {
    const started = changes;
    const status = await client.network.status().catch(() => undefined);
    if (started !== changes) return;
    const isAtStandby = status?.standby !== undefined && status.standby.id === status.cluster.id;
    if (!status || isAtStandby) timer = setTimeout(check, CHECK_MS);
    if (!status) return;
    if (!hasWarned && (status.standbyState === "full" || status.standbyState === "ending")) {
      hasWarned = true;
      toast(STANDBY_STATES[status.standbyState]);
    }
    if (isAtStandby && lostHost(status)) {
      showNote(standbyText(status));
      await findStrandedFiles(chat);
    } else {
      showNote(isAtStandby && hasAccount ? AT_STANDBY : "");
      chat.isFileStranded.clear();
    }
    chat.changed();
  }

  markWaiting(chat);
  client.on("state", ({ state, error }) => {
    changes++;
    clearTimeout(timer);
    if (state === "online") refusal = "";
    else if (error?.timCode === "TIM-P212" || error?.timCode === "TIM-P214") refusal = describe(error);
    showNote(refusal);
    if (state === "online") void check();
  });
  if (client.state === "online") void check();
}

/**
 * Fills the hosts' part of the settings, and returns the fragment of the invitation link.
 * @param {Chat} chat
 * @param {Chat} [local] The user's account on this server.
 */
export async function showHosts({ client, me, people }, local) {
  const status = await client.network.status();
  const { hosts, cluster, standby, standbyState, invitation = me, waiting = [] } = status;
  const names = hosts.map((host) => {
    if (host.id === cluster.id) return t`${hostName(host)} (this server)`;
    return host === lostHost(status) ? t`${hostName(host)} (does not respond)` : hostName(host);
  });
  setText(byId("hosts"), names.join("\n"));
  // A room's ID is longer than an address, and its topic is in the missing log.
  const chats = waiting.map((id) => (id.length > me.length ? t`Room` : people.name(id))).join(", ");
  setText(byId("waiting-chats"), chats && t`These chats resume when their hosts return: ${chats}`);
  setText(byId("standby-state"), standbyText(status));
  byId("replace-host").hidden = hosts.length < 2;
  byId("replace-host").classList.toggle("primary", lostHost(status) !== undefined);
  byId("leave-host").hidden = hosts.length < 2 || Boolean(standby) || !local;
  const lacksOne = hosts.length < 2 || standbyState === "full" || standbyState === "ending";
  const { partners = [] } = lacksOne && local?.client.state === "online" ? await local.client.network.status() : {};
  byId("add-standby").hidden = partners.every(({ id }) => hosts.some((host) => host.id === id));
  // It is not percent-encoded, so that every client finds the invitation in it.
  return `#add=tim:${displayAddress(invitation).replace(/^tim:/, "")}`;
}
