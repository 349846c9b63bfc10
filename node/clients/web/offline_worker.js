// The part of the service worker that serves the page's files while the server does not.

/**
 * @typedef {object} Scope
 * @property {{claim(): unknown}} clients
 * @property {() => unknown} skipWaiting
 * @property {(type: string, listener: (event: WorkerEvent) => void) => void} addEventListener
 * @property {{version: string, files: Record<string, string>}} PAGE The generator inserts it: each file with its digest.
 */
/** @typedef {{waitUntil(work: unknown): void, request: Request, clientId: string, resultingClientId: string, respondWith(response: Promise<Response>): void}} WorkerEvent */
const scope = /** @type {Scope} */ (/** @type {unknown} */ (self));
const page = new URL("../chat", location.href);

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
  const html = await (await cache.match(page.href, { ignoreVary: true }))?.text();
  if (html?.includes('"chat/logo"')) await cache.add(logo).catch(() => {});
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

scope.addEventListener("install", (event) => event.waitUntil(install()));
scope.addEventListener("activate", (event) => event.waitUntil(activate()));
scope.addEventListener("fetch", (event) => {
  const { mode, url } = event.request;
  if (mode === "navigate" && new URL(url).pathname === page.pathname) event.respondWith(loadDocument(event));
  else if (digests.has(url) || url === logo) event.respondWith(loadFile(event));
});
