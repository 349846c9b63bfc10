// The service worker. It keeps a copy of the app's files, so that the page loads without a network.

/// <reference lib="webworker" />

const worker = self as unknown as ServiceWorkerGlobalScope;
const FILES = ["./", "dist/app.js", "wasm/e2ee_bg.wasm"].map((file) => new URL(file, location.href).href);

/** Prefers the network, so that a new version takes effect at once. */
async function load(file: string): Promise<Response> {
  const cache = await caches.open("app");
  await cache.add(new Request(file, { signal: AbortSignal.timeout(5000) })).catch(console.debug);
  return (await cache.match(file)) ?? fetch(file);
}

worker.addEventListener("install", (event) => event.waitUntil(caches.open("app").then((cache) => cache.addAll(FILES))));
worker.addEventListener("fetch", (event) => {
  const [file] = event.request.url.split(/[?#]/);
  if (FILES.includes(file)) event.respondWith(load(file));
});
