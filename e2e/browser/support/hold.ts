import type { Tab } from "./tab.ts";

/** Holds back the frames that the page sends, as a slow network does, until the returned function is called. */
export async function holdFrames(tab: Tab): Promise<() => Promise<void>> {
  const release = await tab.page.evaluateHandle(() => {
    const [{ send }, held] = [WebSocket.prototype, [] as (() => void)[]];
    WebSocket.prototype.send = function (frame) {
      held.push(() => this.readyState === WebSocket.OPEN && send.call(this, frame));
    };
    return () => {
      WebSocket.prototype.send = send;
      for (const each of held) each();
    };
  });
  return () => release.evaluate((run) => run());
}

/** Blocks the page's access to an IndexedDB database, as a slow disk does, until the returned function is called. */
export async function holdDatabase(tab: Tab, name: string): Promise<() => Promise<void>> {
  const release = await tab.page.evaluateHandle(async (name) => {
    const request = indexedDB.open(name);
    await new Promise((resolve) => request.addEventListener("success", resolve));
    const stores = [...request.result.objectStoreNames];
    const store = request.result.transaction(stores, "readwrite").objectStore(stores[0]);
    let isHeld = true;
    // A transaction lasts for as long as it has a request.
    const extend = (): void => (isHeld ? store.count().addEventListener("success", extend) : request.result.close());
    extend();
    return () => {
      isHeld = false;
    };
  }, name);
  return () => release.evaluate((run) => run());
}
