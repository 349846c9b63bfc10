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
