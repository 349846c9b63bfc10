// No push service is involved: the subscription is the test's own receiver, and DevTools delivers the push.

import { expect, test } from "../support/fixtures.ts";
import { friends, logOut, pick, press, say } from "./steps.ts";

test.use({ clusterOptions: { push: true, config: "[push]\ndelay_millis = 100\n" } });

/** Runs in the page. The headless shell has no permission prompt, and a real subscription would contact a push service. */
function subscribeAt(endpoint: string): void {
  Notification.requestPermission = async () => "granted";
  PushManager.prototype.subscribe = async (options) => {
    if (!options?.userVisibleOnly || String(options.applicationServerKey).length !== 87) throw new Error("bad options");
    return { endpoint } as PushSubscription;
  };
}

/** Runs in the service worker. The headless shell cannot display notifications, so they are recorded. */
function recordNotifications(): void {
  ServiceWorkerRegistration.prototype.showNotification = async (title, options) => {
    Object.assign(self, { shown: [title, options?.body] });
  };
}

test("a message to a closed page shows a notification, until the logout", async ({ open, cluster }) => {
  const [alice, bob] = await friends(open);
  const context = bob.page.context();
  const devTools = await context.newCDPSession(bob.page);
  let registrationId = "";
  devTools.on("ServiceWorker.workerRegistrationUpdated", ({ registrations }) => {
    registrationId = registrations[0]?.registrationId ?? registrationId;
  });
  await devTools.send("ServiceWorker.enable");
  await context.addInitScript(subscribeAt, cluster.pushEndpoint ?? "");
  await bob.page.evaluate(subscribeAt, cluster.pushEndpoint ?? "");
  await press(bob, "Account and settings");
  await bob.page.getByRole("switch", { name: "Notifications" }).click();
  await expect.poll(() => bob.page.evaluate(() => localStorage["tim.push"])).toBeDefined();
  await pick(bob, "Close");
  await bob.page.goto(`${cluster.url}chat/icon.svg`);
  await alice.shows("#peer-state", "offline");

  await say(alice, "are you there?");
  const data = await cluster.nextPush();
  expect(data).toBe("");
  const [worker] = context.serviceWorkers();
  await worker.evaluate(recordNotifications);
  await devTools.send("ServiceWorker.deliverPushMessage", {
    origin: new URL(cluster.url).origin,
    registrationId,
    data,
  });
  const shown = () => worker.evaluate(() => (self as { shown?: string[] }).shown);
  await expect.poll(shown).toEqual(["TimCluster chat", "You have new messages."]);

  await bob.goto("chat");
  await bob.shows("#conversations", "are you there?");
  await logOut(bob);
  expect(await bob.page.evaluate(() => navigator.serviceWorker.getRegistrations())).toEqual([]);
});
