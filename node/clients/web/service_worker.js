// Shows a notification for each push.
// A push has no content, and the worker has neither a session nor keys.

/**
 * The part of the worker's global scope that is used here. TypeScript cannot load its types beside the DOM's.
 * @typedef {object} Scope
 * @property {ServiceWorkerRegistration} registration
 * @property {{matchAll(options: object): Promise<{url: string, focus(): unknown, postMessage(hash: string): void}[]>, openWindow(url: string): unknown}} clients
 * @property {(url: string) => void} importScripts
 * @property {import("./account/push.js").TrustedTypes} [trustedTypes]
 * @property {(type: string, listener: (event: WorkerEvent) => void) => void} addEventListener
 */
/** @typedef {{waitUntil(work: unknown): void, notification: Notification}} WorkerEvent */
const scope = /** @type {Scope} */ (/** @type {unknown} */ (self));
// A classic worker cannot import the translations.
const isChinese = /^zh/i.test(navigator.languages.find((tag) => /^(en|zh)\b/i.test(tag)) ?? "");
const page = new URL("../chat", location.href);

// Safari revokes the permission unless every push is shown. The tag makes a notification replace the previous one.
scope.addEventListener("push", (event) => {
  const options = { body: isChinese ? "你有新消息。" : "You have new messages.", tag: "messages", renotify: true };
  event.waitUntil(scope.registration.showNotification("TimCluster chat", options));
});

const RING_MS = 60_000;
const RING_POLL_MS = 2000;

/** Reads the list without a session, which would replace the page's. @param {object} extend The device's credential. */
async function isRinging(extend) {
  const request = JSON.stringify({ auth: { extend }, request: { id: 1, op: "conversations", limit: 100 } });
  const body = new Blob([Uint8Array.of(0xe2), request]);
  const response = await fetch(new URL("tim2", page), { method: "POST", body, signal: AbortSignal.timeout(10_000) });
  const now = Date.parse(response.headers.get("date") ?? "") || Date.now();
  /** @type {{conversations?: {peer?: string, unread: number, muted: boolean, timestamp: number, preview?: {extend?: object}}[]}} */
  const { conversations = [] } = JSON.parse((await response.text()).slice(1));
  return conversations.some(
    ({ peer, unread, muted, timestamp, preview }) =>
      peer && unread > 0 && !muted && now - timestamp / 1e6 < RING_MS && "timcluster.ring" in (preview?.extend ?? {}),
  );
}

/** Shows a second notification for as long as a call rings. */
async function ring() {
  const login = await (await caches.match("login", { cacheName: "tim.push" }))?.json();
  const rings = () => isRinging(login).catch(() => false);
  if (!login || !(await rings())) return;
  const [tag, end] = ["call", Date.now() + RING_MS];
  await scope.registration.showNotification(isChinese ? "来电" : "Incoming call", { tag, requireInteraction: true });
  do await new Promise((resolve) => setTimeout(resolve, RING_POLL_MS));
  while (Date.now() < end && (await rings()));
  for (const notification of await scope.registration.getNotifications({ tag })) notification.close();
}

scope.addEventListener("push", (event) => event.waitUntil(ring()));

/** @param {string} hash The chat of a notification that the page has requested. */
async function openPage(hash) {
  const windows = await scope.clients.matchAll({ type: "window", includeUncontrolled: true });
  const open = windows.find(({ url }) => new URL(url).pathname === page.pathname);
  if (hash) open?.postMessage(hash);
  await (open ? open.focus() : scope.clients.openWindow(page.href + hash));
}

scope.addEventListener("notificationclick", (event) => {
  event.notification.close();
  event.waitUntil(openPage(event.notification.data ?? ""));
});

// The other registration only receives pushes.
if (scope.registration.scope === page.href) {
  const createScriptURL = () => "offline_worker.js";
  const policy = scope.trustedTypes?.createPolicy("service-worker", { createScriptURL });
  scope.importScripts(policy?.createScriptURL("") ?? createScriptURL());
}
