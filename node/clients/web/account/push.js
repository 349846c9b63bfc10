// The notification setting, and the service worker that shows notifications.

import { t } from "../shared/i18n.js";
import { notifiedAccount, pushAccount } from "../shared/storage.js";

/** @import { Client } from "@timcluster/client" */

const WORKER = "chat/service_worker.js";
export const SCOPE = "chat/";

/** @typedef {{createPolicy(name: string, rules: {createScriptURL(): string}): {createScriptURL(url: string): string}}} TrustedTypes */
const { trustedTypes } = /** @type {{trustedTypes?: TrustedTypes}} */ (globalThis);
/** The page's only Trusted Types policy can produce only this URL. */
export const workerUrl =
  trustedTypes?.createPolicy("service-worker", { createScriptURL: () => WORKER }).createScriptURL("") ?? WORKER;

/** Browsers offer notifications and service workers only over HTTPS and on localhost. */
export const supportsNotifications = isSecureContext && "Notification" in window;
export const supportsPush = supportsNotifications && "serviceWorker" in navigator && "PushManager" in window;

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
