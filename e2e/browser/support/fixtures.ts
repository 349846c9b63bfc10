import { type BrowserContextOptions, test as base } from "@playwright/test";
import { type Cluster, type ClusterOptions, startCluster } from "./cluster.ts";
import { Tab } from "./tab.ts";

export { expect } from "@playwright/test";

/** Opens a path below `base` (default: the client port) in a new browser profile, or in that of another tab. */
type OpenPath = (
  path: string,
  options?: BrowserContextOptions & { base?: string; sameProfileAs?: Tab; initScript?: string | (() => void) },
) => Promise<Tab>;
export type Open = OpenPath & { cluster: Cluster };

interface Fixtures {
  /** Set with `test.use`. */
  clusterOptions: ClusterOptions;
  /** A new cluster for each test. One node starts in about 0.1 s, so sharing it would save little. */
  cluster: Cluster;
  /** Every opened tab is verified at the end of the test. */
  open: Open;
}

/** Runs in the page. Caching all its files in every profile would be slow, so a test opts in through `sessionStorage`. */
function skipOfflineWorker(): void {
  const container = globalThis.ServiceWorkerContainer?.prototype;
  if (!container) return;
  const { register } = container;
  container.register = function (url, options) {
    const isSkipped = options?.scope === "chat" && !sessionStorage["test.installs"];
    return isSkipped ? Promise.reject(new Error("skipped")) : register.call(this, url, options);
  };
}

export const test = base.extend<Fixtures>({
  clusterOptions: [{}, { option: true }],
  cluster: async ({ clusterOptions }, use, info) => {
    const cluster = await startCluster(clusterOptions);
    await use(cluster);
    if (info.errors.length > 0) console.error((await cluster.log()).split("\n").slice(-60).join("\n"));
    cluster.stop();
  },
  open: async ({ browser, cluster }, use) => {
    const tabs: Tab[] = [];
    const open: OpenPath = async (path, { base = cluster.url, sameProfileAs, initScript, ...options } = {}) => {
      const context = sameProfileAs?.page.context() ?? (await browser.newContext(options));
      if (!sameProfileAs) await context.addInitScript(skipOfflineWorker);
      if (initScript) await context.addInitScript(initScript);
      const tab = new Tab(await context.newPage(), base);
      tabs.push(tab);
      await tab.record();
      await tab.goto(path);
      return tab;
    };
    await use(Object.assign(open, { cluster }));
    await Promise.all(tabs.map(({ page }) => page.context().close()));
    for (const tab of tabs) tab.verify();
  },
});
