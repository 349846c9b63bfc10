// Steps that the console's tests share.

import type { Cluster } from "../support/cluster.ts";
import { expect, type Open } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";

export async function openConsole(open: Open, cluster: Cluster, path = "console"): Promise<Tab> {
  const tab = await open(path, { base: cluster.adminUrl, viewport: { width: 1280, height: 720 } });
  tab.expectsWebSocket = false;
  tab.requestsMin = 5;
  return tab;
}

export async function signIn(tab: Tab, cluster: Cluster): Promise<void> {
  await tab.enter("#token", cluster.tokens?.read ?? "");
  await tab.shows("#updated", "served by chat-0");
}

export const cells = (tab: Tab, table: string, name: string) => tab.at(`${table} tr:has(th:has-text("${name}")) td`);
export const fact = (tab: Tab, term: string) => tab.at(`dt:text-is("${term}") ~ dd`);

/** Checks the page on a desktop and a phone, in both themes. */
export async function checkAppearance(tab: Tab, name: string): Promise<void> {
  for (const colorScheme of ["light", "dark"] as const) {
    await tab.emulate({ colorScheme });
    for (const width of [390, 1280]) {
      await tab.page.setViewportSize({ width, height: 600 });
      expect(await tab.page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width);
      await tab.saveScreenshot(`${name}-${colorScheme}-${width}`, { fullPage: true });
    }
    expect(await tab.accessibilityViolations()).toEqual([]);
  }
}
