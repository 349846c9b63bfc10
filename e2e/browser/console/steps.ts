// Steps that the console's tests share.

import { pick } from "../chat/steps.ts";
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

export const settled = (tab: Tab) => expect(tab.at("#page[aria-busy]")).toHaveCount(0);

/** Presses a button, fills the fields of its dialog by their names, and confirms. */
export async function act(tab: Tab, label: string, fields: Record<string, string> = {}): Promise<void> {
  await tab.page.getByRole("button", { name: label, exact: true }).first().click();
  for (const [name, value] of Object.entries(fields)) await tab.at(`dialog [name=${name}]`).fill(value);
  await pick(tab, label);
  await expect(tab.at("dialog:has-text('Cancel')")).toHaveText([]);
  await settled(tab);
}

export async function go(tab: Tab, page: string): Promise<void> {
  await tab.click("nav a", page);
  await expect(tab.at("#page h2").first()).toHaveText(page);
  await settled(tab);
}
