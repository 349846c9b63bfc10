// Shows a notification for each push, and serves the page's files while the server does not.
// A push has no content, and the worker has neither a session nor keys.

/**
 * The part of the worker's global scope that is used here. TypeScript cannot load its types beside the DOM's.
 * @typedef {object} Scope
 * @property {ServiceWorkerRegistration} registration
 * @property {{matchAll(options: object): Promise<{url: string, focus(): unknown, postMessage(hash: string): void}[]>, openWindow(url: string): unknown, claim(): unknown}} clients
 * @property {() => unknown} skipWaiting
 * @property {{version: string, files: Record<string, string>}} PAGE The generator inserts it: each file with its digest.
 * @property {(type: string, listener: (event: WorkerEvent) => void) => void} addEventListener
 */
/** @typedef {{waitUntil(work: unknown): void, notification: Notification, request: Request, clientId: string, resultingClientId: string, respondWith(response: Promise<Response>): void}} WorkerEvent */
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

const CACHE_PREFIX = `tim.page.${page.pathname} `;
const NAVIGATION_WAIT_MS = 5000;
const { version, files } = scope.PAGE;
const cacheName = CACHE_PREFIX + version;
const logo = new URL("logo", location.href).href;
const digests = new Map(Object.entries(files).map(([path, digest]) => [new URL(path, location.href).href, digest]));
/** The windows whose document came from the cache. Their other files must be of its version. @type {Set<string>} */
const startedOffline = new Set();

/** A file of another version, as during a rolling upgrade, fails the installation. The next visit repeats it. */
async function install() {
  const cache = await caches.open(cacheName);
  await cache.addAll([...digests].map(([url, integrity]) => new Request(url, { integrity })));
  // Only a branded page has one.
  await cache.add(logo).catch(() => {});
  await scope.skipWaiting();
}

async function activate() {
  for (const name of await caches.keys())
    if (name.startsWith(CACHE_PREFIX) && name !== cacheName) await caches.delete(name);
  await scope.clients.claim();
}

/** @param {string} url */
const cached = (url) => caches.match(url, { cacheName, ignoreSearch: true, ignoreVary: true }).catch(() => undefined);

/** A proxy responds with 5xx for a stopped node. @param {Promise<Response>} response */
const isServed = (response) =>
  response.then(
    ({ status }) => status < 500,
    () => false,
  );

/** @param {WorkerEvent} event */
async function loadDocument({ request, resultingClientId }) {
  const response = fetch(request);
  const timeout = new Promise((resolve) => setTimeout(resolve, NAVIGATION_WAIT_MS));
  if (await Promise.race([isServed(response), timeout])) return response;
  startedOffline.add(resultingClientId);
  return (await cached(page.href)) ?? response;
}

/** @param {WorkerEvent} event */
async function loadFile({ request, clientId }) {
  const copy = await cached(request.url);
  // A part's name has the hash of its content.
  if (copy && (startedOffline.has(clientId) || request.url.includes("/chat/parts/"))) return copy;
  const response = fetch(request);
  return copy && !(await isServed(response)) ? copy : response;
}

// The other registration only receives pushes.
if (scope.registration.scope === page.href) {
  scope.addEventListener("install", (event) => event.waitUntil(install()));
  scope.addEventListener("activate", (event) => event.waitUntil(activate()));
  scope.addEventListener("fetch", (event) => {
    const { mode, url } = event.request;
    if (mode === "navigate" && new URL(url).pathname === page.pathname) event.respondWith(loadDocument(event));
    else if (digests.has(url) || url === logo) event.respondWith(loadFile(event));
  });
}
