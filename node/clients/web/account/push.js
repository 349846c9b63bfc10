// The notification setting, and Web Push: subscribes this browser and registers the subscription with the server.

import { t } from "../shared/i18n.js";
import { panels } from "../on_demand.js";
import { isNetworkId } from "@timcluster/client";
import { notifiedAccount, pushAccount, pushCache } from "../shared/storage.js";

/** @import { Client } from "@timcluster/client" */

const WORKER = "chat/service_worker.js";
const SCOPE = "chat/";

/** @typedef {{createPolicy(name: string, rules: {createScriptURL(): string}): {createScriptURL(url: string): string}}} TrustedTypes */
const { trustedTypes } = /** @type {{trustedTypes?: TrustedTypes}} */ (globalThis);
/** The page's only Trusted Types policy can produce only this URL. */
export const workerUrl =
  trustedTypes?.createPolicy("service-worker", { createScriptURL: () => WORKER }).createScriptURL("") ?? WORKER;

/** Browsers offer notifications and service workers only over HTTPS and on localhost. */
export const supportsNotifications = isSecureContext && "Notification" in window;
const supportsPush = supportsNotifications && "serviceWorker" in navigator && "PushManager" in window;

/** @param {Client} client */
export const hasPush = (client) => supportsPush && pushAccount.get() === client.account;

/** @param {Client} client */
export const hasNotifications = (client) => hasPush(client) || notifiedAccount.get() === client.account;

/** @returns {Promise<ServiceWorkerRegistration>} */
export async function activeRegistration() {
  const registration = await navigator.serviceWorker.register(workerUrl, { scope: SCOPE });
  // `navigator.serviceWorker.ready` never resolves, because the page is outside the worker's scope.
  const worker = registration.installing ?? registration.waiting;
  while (!registration.active) {
    if (!worker || worker.state === "redundant") throw new Error(t`The service worker did not start. Reload the page.`);
    await new Promise((resolve) => worker.addEventListener("statechange", resolve, { once: true }));
  }
  return registration;
}

/** Also renews the registration, so call it after each login. @param {Client} client */
export async function subscribe(client) {
  const { vapidKey } = await client.pushInfo();
  if (!vapidKey) return pushAccount.set(undefined);
  const { pushManager } = await activeRegistration();
  const options = { userVisibleOnly: true, applicationServerKey: vapidKey };
  const { endpoint } = await pushManager.subscribe(options).catch(async (error) => {
    // The subscription is for the server's previous key.
    if (error.name !== "InvalidStateError") throw error;
    await (await pushManager.getSubscription())?.unsubscribe();
    return pushManager.subscribe(options);
  });
  await client.registerPush("web", endpoint);
  await (await panels()).shareLogin();
  // An address shares the subscription of its owner.
  if (!isNetworkId(client.account)) pushAccount.set(client.account);
}

/** @param {Client} client */
export async function startNotifications(client) {
  if ((await Notification.requestPermission()) !== "granted") {
    throw new Error(t`The browser blocks notifications. Allow them in its settings for this site.`);
  }
  notifiedAccount.set(client.account);
  if (!supportsPush) return;
  // Another account's registration would keep waking this browser.
  if (pushAccount.get()) await unsubscribe();
  await subscribe(client);
}

/** Removing the worker ends its subscription. */
async function unsubscribe() {
  pushAccount.set(undefined);
  await pushCache.delete();
  await (await navigator.serviceWorker.getRegistration(SCOPE))?.unregister();
}

/** While the client is offline, the server learns of it from the push service instead. @param {Client} client */
export async function stopNotifications(client) {
  if (hasNotifications(client)) notifiedAccount.set(undefined);
  if (!hasPush(client)) return;
  await unsubscribe();
  if (client.state === "online") await client.unregisterPush();
}
