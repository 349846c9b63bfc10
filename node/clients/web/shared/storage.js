// The page's data in the browser. It never includes a user's password. Keys and the history are in IndexedDB.

/** @import { Content, Conversation, DeviceStore } from "@timcluster/client" */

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

/**
 * @typedef {object} Login
 * @property {string} name The login name, or after a sign-on the account's ID.
 * @property {string} [tenant]
 * @property {string} [credential]
 * @property {string} [token]
 * @property {{provider: string, logoutHint?: string, at: number}} [signOn]
 * @property {{tenant: string | null}} [grant] The provider's tokens, which version 0.5.0 stored.
 */

/** @type {Slot<string>} */
export const lastName = slot("localStorage", "tim.name");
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
/** The account that this browser gets push notifications for. @type {Slot<string>} */
export const pushAccount = slot("localStorage", "tim.push");
/** The account for which the open page shows notifications. @type {Slot<string>} */
export const notifiedAccount = slot("localStorage", "tim.notify");
/** The account that has declined notifications in this browser, or turned them off. @type {Slot<string>} */
export const declinedAccount = slot("localStorage", "tim.declined");
/** @type {Slot<boolean>} */
export const playsSound = slot("localStorage", "tim.sound");
/** @type {Slot<{microphone?: string, camera?: string, speaker?: string}>} */
export const callDevices = slot("localStorage", "tim.callDevices");
/** The call that a reload would interrupt. @param {string} account @returns {Slot<string>} */
export const savedCall = (account) => slot("localStorage", `tim.call.${account}`);

/** Drafts and the outbox. @type {(area: "localStorage" | "sessionStorage", name: string) => Slot<string>} */
export const plainDrafts = (area, name) => slot(area, `tim.drafts.${name}`);
/** The page of 0.6.0 would overwrite them under the other name. @param {string} name @returns {Slot<string>} */
export const encryptedDrafts = (name) => slot("localStorage", `tim.encrypted.${name}`);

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
    const saved = plainDrafts(area, subject).get();
    // The app layer's record of the device comes first, and has the account.
    const name = saved?.match(/\\"account\\":\\"([^\\]+)/)?.[1] ?? subject;
    // The login shrinks first, which makes room in a full storage.
    login.set({ name, tenant: grant.tenant ?? "", signOn: { provider: "default", at: 0 } });
    plainDrafts(area, subject).set(undefined);
    plainDrafts(area, name).set(saved);
  }
}

/** The demo's encryption keys, which end with the tab like its accounts. @type {DeviceStore} */
export const demoKeys = {
  async load(account) {
    const bytes = /** @type {Slot<number[]>} */ (slot("sessionStorage", `tim.keys.${account}`)).get();
    return bytes && Uint8Array.from(bytes);
  },
  async save(account, state) {
    slot("sessionStorage", `tim.keys.${account}`).set(state && [...state]);
    return true;
  },
};

/**
 * Open join requests, which the server delivers only once.
 * @param {string} account
 * @returns {Slot<[room: string, account: string, text: string][]>}
 */
export const joinRequests = (account) => slot("localStorage", `tim.applicants.${account}`);

/**
 * @typedef {object} Work
 * @property {string} status
 * @property {{conversation: Conversation, draft: string, unsent: (Content & {id: string, note?: string})[]}[]} [threads] From version 0.4.0.
 * @property {number} [rewindEpoch] The epoch in which their reply targets hold.
 */

export const staysLoggedIn = () => !session.get() && Boolean(lastingLogin.get());

/**
 * It lasts as long as the login.
 * @param {string} account
 * @returns {Slot<Work>}
 */
export const savedWork = (account) => slot(staysLoggedIn() ? "localStorage" : "sessionStorage", `tim.work.${account}`);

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
