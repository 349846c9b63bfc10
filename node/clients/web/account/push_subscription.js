// Turns notifications on and off. For Web Push, it subscribes this browser and registers the subscription with the server.

import { t } from "../shared/i18n.js";
import { isNetworkId } from "@timcluster/client";
import { notifiedAccount, pushAccount, pushCache } from "../shared/storage.js";
import { activeRegistration, hasNotifications, hasPush, SCOPE, supportsPush } from "./push.js";
import { shareLogin } from "./push_login.js";

/** @import { Client } from "@timcluster/client" */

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
  await shareLogin();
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
