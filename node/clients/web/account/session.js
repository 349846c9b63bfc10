// Opens the app layer for a login, with the browser's storage.

import { isDeviceRemoved } from "@timcluster/client";
import { Messenger } from "@timcluster/client/app";
import { Chat } from "../chat.js";
import { panels } from "../on_demand.js";
import { toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { showRewind, socketUrl, tenant } from "../shared/server.js";
import {
  currentLogin,
  deviceId,
  deviceStore,
  lastingLogin,
  savedWork,
  staysLoggedIn,
  writers,
} from "../shared/storage.js";
import { PAGE_MESSAGES } from "../thread/thread.js";
import { deviceName } from "./device_name.js";
import { History } from "./history.js";
import { LoginArea } from "./login_area.js";

/** @import { Client } from "@timcluster/client" */
/** @import { MessengerOptions } from "@timcluster/client/app" */

const TERMTYP_BROWSER = 2;
/** Sending an older message unasked could be far too late. */
const RESEND_WITHIN_MS = 86_400_000;
/** Waiting this long keeps a revoked login from showing its messages first. */
const LOGIN_WAIT_MS = 3000;
const EVICTABLE = t`This browser may delete your keys and private chats, for example after a week without a visit.`;

/** @returns {{name: string, credentials: MessengerOptions["credentials"]} | undefined} */
export function savedLogin() {
  const login = currentLogin();
  if (!login || (login.tenant ?? "") !== tenant) return undefined;
  const { name, credential, token, signOn } = login;
  if (credential) return { name, credentials: { credential } };
  return token ? { name, credentials: signOn ? { token } : { name, domain: tenant || undefined, token } } : undefined;
}

/** Stores a device credential. The client must have just used the password. @param {Client} client @param {string} name */
export async function stayLoggedIn(client, name) {
  const { credential } = await client.createDeviceCredential();
  lastingLogin.set({ name, tenant, credential });
}

/** Returns the name of the session of an account's network address. @param {string} account */
export const addressSession = (account) => `address of ${account}`;

export const thisDevice = (id = deviceId()) => ({ id, resource: deviceName(), termtyp: TERMTYP_BROWSER });

/** Resolves at the login, or when the server seems unreachable. @param {Messenger} messenger @returns {Promise<void>} */
function firstAttempt(messenger) {
  return new Promise((resolve, reject) => {
    messenger.online().then(resolve, reject);
    messenger.client.on("state", ({ state }) => state === "reconnecting" && resolve());
    setTimeout(resolve, LOGIN_WAIT_MS);
  });
}

/**
 * Takes the connection from any other tab, and resolves once it is logged in. No draft is stored before `keepWork`.
 * @param {string} name Identifies the user's drafts and tabs in this browser. It is not sent.
 * @param {MessengerOptions["credentials"]} credentials
 * @param {Partial<MessengerOptions> & {prepare?: (chat: Chat) => void, stays?: boolean}} [options] `prepare` runs
 *   before the login. With `stays`, it stores the history, and a device credential also opens that offline.
 * @returns {Promise<Chat>}
 */
export async function connect(name, credentials, { prepare, stays, ...overrides } = {}) {
  const area = new LoginArea(name);
  const history = stays ? new History(name) : undefined;
  const erase = () => {
    area.erase();
    history?.erase();
  };
  writers.set(name, erase);
  let isEvictable = false;
  const messenger = await Messenger.open({
    url: socketUrl,
    credentials,
    encryption: deviceStore((isNew) => {
      isEvictable = isNew;
      chat.changed();
    }),
    storage: area,
    keep: "drafts",
    history,
    gaps: true,
    resendWithinMs: stays ? RESEND_WITHIN_MS : 0,
    tabs: name,
    pageMessages: PAGE_MESSAGES,
    listSystem: true,
    presence: true,
    ...overrides,
    device: thisDevice(overrides.device?.id),
  });
  const chat = new Chat(messenger, area, history);
  chat.watchers.add(() => {
    // A device also stores a state before it has keys.
    if (!isEvictable || chat.keys.status !== "ready") return;
    isEvictable = false;
    toast(EVICTABLE);
  });
  chat.client.on("rewind", showRewind);
  chat.client.on("state", ({ state, error }) => {
    // A standby's refusal only causes a reconnect.
    if (state !== "closed") return;
    if (isDeviceRemoved(error)) chat.erasure = panels().then(({ eraseRemoved }) => eraseRemoved(chat, name));
  });
  prepare?.(chat);
  // The name has passed to another account, which must not see these drafts. Or the user logs in on a removed device.
  const mustStartOver = () => chat.ended === "otherAccount" || (chat.erasure && credentials.password);
  const worksOffline = stays && "credential" in credentials && chat.me;
  await (worksOffline ? firstAttempt(messenger) : chat.client.connect()).catch((error) => {
    if (!mustStartOver()) throw error;
  });
  if (!mustStartOver()) return chat;
  await chat.erasure;
  erase();
  return connect(name, credentials, { prepare, stays, ...overrides });
}

/** Stores drafts and unsent text beside the login from now on, and takes over those of version 0.4.0. @param {Chat} chat */
export async function keepWork(chat) {
  const { messenger, client, area, people } = chat;
  const saved = savedWork(client.account);
  const { status = "", threads = [], rewindEpoch = 0 } = saved.get() ?? {};
  if (status) people.setStatus(status);
  if (area.hasLostCopy) toast(t`This browser has lost any earlier drafts and unsent messages.`);
  // A tab that takes over meanwhile has newer ones.
  const isOpen = () => !chat.ended;
  area.persist(staysLoggedIn(), isOpen);
  const queued = threads.flatMap(({ conversation, draft, unsent }) => {
    const timeline = messenger.timeline(conversation);
    if (!timeline.getSnapshot().draft) timeline.setDraft(draft);
    return unsent.map(({ id, text, mentions, replyTo, note }) => {
      const content = { text, mentions, replyTo: rewindEpoch === client.rewindEpoch ? replyTo : undefined };
      return timeline.send(content, { id, held: note ?? true });
    });
  });
  await Promise.all(queued);
  if (threads.length > 0 && (await area.save(isOpen))) saved.set(status ? { status } : undefined);
}

/** Returns the owner of a login's stores. @param {string} name @param {string} account @param {string} [address] */
export const ownerOf = (name, account, address) => ({
  names: [name, addressSession(account)],
  accounts: address ? [account, address] : [account],
});
