// Shows a notification for each push, and a notice if the web app is opened offline.
// A push has no content, and the worker has neither a login nor keys.

/**
 * The part of the worker's global scope that is used here. TypeScript cannot load its types beside the DOM's.
 * @typedef {object} Scope
 * @property {ServiceWorkerRegistration} registration
 * @property {{matchAll(options: object): Promise<{url: string, focus(): unknown}[]>, openWindow(url: string): unknown}} clients
 * @property {(type: string, listener: (event: WorkerEvent) => void) => void} addEventListener
 */
/** @typedef {{waitUntil(work: unknown): void, notification: Notification, request: Request, respondWith(response: Promise<Response>): void}} WorkerEvent */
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

/** An installed app has no reload button, so this notice retries by itself. */
function offlineNotice() {
  const [language, title, text] = isChinese
    ? ["zh-Hans", "无法连接", "服务器没有响应，正在重试…"]
    : ["en", "No connection", "The server is not responding. Retrying…"];
  const html = `<!doctype html><html lang="${language}"><meta name="viewport" content="width=device-width">
    <meta name="color-scheme" content="light dark"><title>${title}</title>
    <style>main{margin:20vh 1rem;font:1rem system-ui;text-align:center}</style>
    <main><h1>${title}</h1><p>${text}</main>
    <script>ononline=()=>location.reload();setTimeout(ononline,5000)</script>`;
  return new Response(html, { headers: { "content-type": "text/html; charset=utf-8" } });
}

scope.addEventListener("fetch", (event) => {
  const { request } = event;
  if (request.mode !== "navigate" || new URL(request.url).pathname !== page.pathname) return;
  event.respondWith(fetch(request).catch(offlineNotice));
});
