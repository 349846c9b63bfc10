// Shows a notification for each push. A push has no content, and the worker has neither a login nor keys.

/**
 * The part of the worker's global scope that is used here. TypeScript cannot load its types beside the DOM's.
 * @typedef {object} Scope
 * @property {ServiceWorkerRegistration} registration
 * @property {{matchAll(options: object): Promise<{url: string, focus(): unknown}[]>, openWindow(url: string): unknown}} clients
 * @property {(type: string, listener: (event: {waitUntil(work: unknown): void, notification: Notification}) => void) => void} addEventListener
 */
const scope = /** @type {Scope} */ (/** @type {unknown} */ (self));
// A classic worker cannot import the translations.
const isChinese = /^zh/i.test(navigator.languages.find((tag) => /^(en|zh)\b/i.test(tag)) ?? "");
const page = new URL("../chat", location.href);

// Safari revokes the permission unless every push is shown. The tag makes a notification replace the previous one.
scope.addEventListener("push", (event) => {
  const options = { body: isChinese ? "你有新消息。" : "You have new messages.", tag: "messages", renotify: true };
  event.waitUntil(scope.registration.showNotification("TimCluster chat", options));
});

async function openPage() {
  const windows = await scope.clients.matchAll({ type: "window", includeUncontrolled: true });
  const open = windows.find(({ url }) => new URL(url).pathname === page.pathname);
  await (open ? open.focus() : scope.clients.openWindow(page.href));
}

scope.addEventListener("notificationclick", (event) => {
  event.notification.close();
  event.waitUntil(openPage());
});
