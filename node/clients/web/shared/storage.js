// Every store of the page in the browser. None holds a user's password. A store with a user's data is registered here
// with what ends it, and `eraseStores` erases it then.

import { indexedDbStore } from "@timcluster/client";

/** @import { Content, Conversation } from "@timcluster/client" */

/**
 * @template T
 * @param {"localStorage" | "sessionStorage"} area
 * @param {string} key
 * @returns {{get: () => T | undefined, set: (value: T | undefined) => boolean}} `set` returns whether it has succeeded.
 */
function slot(area, key) {
  // Storage can be disabled or full. The page works without it.
  return {
    get() {
      try {
        return JSON.parse(window[area].getItem(key) ?? "null") ?? undefined;
      } catch {
        return undefined;
      }
    },
    set(value) {
      try {
        if (value === undefined) window[area].removeItem(key);
        else window[area].setItem(key, JSON.stringify(value));
        return true;
      } catch {
        return false;
      }
    },
  };
}

/** @template T @typedef {ReturnType<typeof slot<T>>} Slot */

/** @param {string} name */
export function deleteDatabase(name) {
  try {
    indexedDB.deleteDatabase(name);
  } catch {
    // The browser blocks storage.
  }
}

export async function databaseNames() {
  try {
    return (await indexedDB.databases()).map(({ name = "" }) => name);
  } catch {
    return [];
  }
}

/** The removal of an account also ends whatever a logout does. @typedef {"logout" | "removal"} Ending */
/** A user's session names and account IDs, each with that of their address. @typedef {{names: string[], accounts: string[]}} Owner */

/** @type {{until: Ending, by: keyof Owner, erase: (id: string) => unknown}[]} */
const stores = [];

/**
 * Registers a slot for each name or account.
 * @param {Ending} until @param {keyof Owner} by @param {string} prefix
 * @returns {(id: string, area?: "localStorage" | "sessionStorage") => Slot<any>}
 */
function slots(until, by, prefix) {
  const areas = /** @type {const} */ (["localStorage", "sessionStorage"]);
  stores.push({ until, by, erase: (id) => areas.map((area) => slot(area, prefix + id).set(undefined)) });
  return (id, area = "localStorage") => slot(area, prefix + id);
}

/** Registers a database for each name, until the logout. @param {string} prefix @returns {(name: string) => string} */
function databases(prefix) {
  stores.push({ until: "logout", by: "names", erase: (name) => deleteDatabase(prefix + name) });
  return (name) => prefix + name;
}

/** Registers a slot that holds one name or account, until its removal. @param {keyof Owner} by @param {string} key @returns {Slot<string>} */
function naming(by, key) {
  const named = slot("localStorage", key);
  stores.push({ until: "removal", by, erase: (id) => named.get() === id && named.set(undefined) });
  return named;
}

/** Stops the latest session of each name from storing its data again. @type {Map<string, () => void>} */
export const writers = new Map();
stores.push({ until: "logout", by: "names", erase: (name) => writers.get(name)?.() });

/** It leaves other users' data, and the browser's preferences. A store that fails stops no other. @param {Owner} owner @param {Ending} ending */
export async function eraseStores(owner, ending) {
  const ended = stores.filter(({ until }) => ending === "removal" || until === ending);
  await Promise.allSettled(ended.flatMap(({ by, erase }) => owner[by].map(async (id) => erase(id))));
}

/**
 * @typedef {object} Login
 * @property {string} name The login name, or after a sign-on the account's ID.
 * @property {string} [tenant]
 * @property {string} [credential]
 * @property {string} [token]
 * @property {{provider: string, logoutHint?: string, at: number}} [signOn]
 * @property {{tenant: string | null}} [grant] The provider's tokens, which version 0.5.0 stored.
 */

export const lastName = naming("names", "tim.name");
/** @type {Slot<string>} */
export const theme = slot("localStorage", "tim.theme");
/** @type {Slot<string>} */
const device = slot("localStorage", "tim.device");
/** The login that a reload resumes. @type {Slot<Login>} */
export const session = slot("sessionStorage", "tim.session");
/** The login of a user who stays logged in. @type {Slot<Login>} */
export const lastingLogin = slot("localStorage", "tim.login");
/** Set while this tab is at the provider's login page. @type {Slot<import("../account/sign_on.js").Attempt & {flow: string, hash: string}>} */
export const pendingSignOn = slot("sessionStorage", "tim.signOn");
/** Set if the provider's cookie must not decide who logs in next. @type {Slot<boolean>} */
export const asksProvider = slot("localStorage", "tim.ask");
/** The server's settings, for a start without a connection. @type {Slot<import("./server.js").About>} */
export const savedAbout = slot("localStorage", "tim.about");
/** The demo's temporary accounts. @type {Slot<{names: string[], password: string}>} */
export const demoAccounts = slot("sessionStorage", "tim.pair");
/** The account that this browser gets push notifications for. */
export const pushAccount = naming("accounts", "tim.push");
/** The account for which the open page shows notifications. */
export const notifiedAccount = naming("accounts", "tim.notify");
/** The account that has declined notifications in this browser, or turned them off. */
export const declinedAccount = naming("accounts", "tim.declined");
/** @type {Slot<boolean>} */
export const playsSound = slot("localStorage", "tim.sound");
/** @type {Slot<{microphone?: string, camera?: string, speaker?: string}>} */
export const callDevices = slot("localStorage", "tim.callDevices");
/** The call that a reload would interrupt. @type {(account: string) => Slot<string>} */
export const savedCall = slots("logout", "accounts", "tim.call.");

/** Drafts and the outbox. @type {(name: string, area: "localStorage" | "sessionStorage") => Slot<string>} */
export const plainDrafts = slots("logout", "names", "tim.drafts.");
/** The page of 0.6.0 would overwrite them under the other name. @type {(name: string) => Slot<string>} */
export const encryptedDrafts = slots("logout", "names", "tim.encrypted.");
export const draftsKeyDatabase = databases("tim.key.");
export const plainHistory = databases("tim.history.");
/** The page of 0.6.0 takes it for another login's and deletes it, so a rollback leaves no outdated copy. */
export const encryptedHistory = databases("tim.history.v2:");

/** The device's keys with its private contacts' messages, and an address's outbox. @param {(isNew: boolean) => void} [onEvictable] */
export const deviceStore = (onEvictable) => indexedDbStore("tim.encryption", onEvictable);
stores.push({ until: "removal", by: "accounts", erase: (account) => deviceStore().erase(account) });

/** The service worker's copy of the login. It ends with the push subscription. */
export const pushCache = { open: () => caches.open("tim.push"), delete: () => caches.delete("tim.push") };

export const currentLogin = () => session.get() ?? lastingLogin.get();

/** Returns the stored sign-on of this login. @param {string} name */
export function savedSignOn(name) {
  const login = currentLogin();
  return login?.name === name ? login.signOn : undefined;
}

/** Replaces any other login. @param {Login} login @param {boolean} stays */
export function storeLogin(login, stays) {
  session.set(stays ? undefined : login);
  lastingLogin.set(stays ? login : undefined);
}

/** Deletes the provider's tokens that version 0.5.0 stored. The login stays without a secret, and keeps its drafts. */
export function dropProviderTokens() {
  for (const [area, login] of /** @type {const} */ ([
    ["sessionStorage", session],
    ["localStorage", lastingLogin],
  ])) {
    const { name: subject = "", grant } = login.get() ?? {};
    if (!grant) continue;
    const saved = plainDrafts(subject, area).get();
    // The app layer's record of the device comes first, and has the account.
    const name = saved?.match(/\\"account\\":\\"([^\\]+)/)?.[1] ?? subject;
    // The login shrinks first, which makes room in a full storage.
    login.set({ name, tenant: grant.tenant ?? "", signOn: { provider: "default", at: 0 } });
    plainDrafts(subject, area).set(undefined);
    plainDrafts(name, area).set(saved);
  }
}

/** The demo's encryption keys, which end with the tab like its accounts. @type {(account: string) => Slot<number[]>} */
export const demoKeys = (account) => slot("sessionStorage", `tim.keys.${account}`);

/**
 * Open join requests, which the server delivers only once.
 * @type {(account: string) => Slot<[room: string, account: string, text: string][]>}
 */
export const joinRequests = slots("removal", "accounts", "tim.applicants.");

/**
 * @typedef {object} Work
 * @property {string} status
 * @property {{conversation: Conversation, draft: string, unsent: (Content & {id: string, note?: string})[]}[]} [threads] From version 0.4.0.
 * @property {number} [rewindEpoch] The epoch in which their reply targets hold.
 */

export const staysLoggedIn = () => !session.get() && Boolean(lastingLogin.get());

const work = slots("logout", "accounts", "tim.work.");

/**
 * It lasts as long as the login.
 * @param {string} account
 * @returns {Slot<Work>}
 */
export const savedWork = (account) => work(account, staysLoggedIn() ? "localStorage" : "sessionStorage");

/** @param {number} length */
export function randomText(length) {
  const alphabet = "abcdefghijkmnpqrstuvwxyz23456789";
  return Array.from(crypto.getRandomValues(new Uint8Array(length)), (byte) => alphabet[byte % alphabet.length]).join(
    "",
  );
}

/** Returns this browser profile's device ID. */
export function deviceId() {
  const id = device.get() ?? `web-${randomText(12)}`;
  device.set(id);
  return id;
}
