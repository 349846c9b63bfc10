import { fileURLToPath } from "node:url";
import { expect, test } from "../support/fixtures.ts";
import { choose, hasReceipt, isInstalled, logOut, register, say } from "./steps.ts";

const NAME = 'R&D <b>"chat"</b>';
const settings = { name: NAME, logo_file: fileURLToPath(new URL("logo.svg", import.meta.url)), demo: false };
const keys = Object.entries({ ...settings, accent_color: "#ffd400", dark_accent_color: "#300030" });
const config = `[chat_page]\n${keys.map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`).join("")}`;

test.use({ clusterOptions: { prefix: "/im/", config } });

test("a branded page opens on the login form, stays readable, and is a web app", async ({ open, cluster }) => {
  const tab = await open("chat#try", { initScript: () => sessionStorage.setItem("test.installs", "yes") });
  const { page } = tab;
  await tab.shows("#login h2", "Log in or register");
  await tab.hides("#to-demo");
  await expect(tab.at("h1")).toHaveText(NAME);
  await expect(tab.at("h1 img")).toHaveJSProperty("src", `${cluster.url}chat/logo`);
  await tab.at("h1 img").evaluate((logo: HTMLImageElement) => logo.decode());
  const logo = await page.request.get(`${cluster.url}chat/logo`);
  expect(logo.headers()["content-security-policy"]).toMatch(/^default-src 'none';.* sandbox$/);
  await tab.saveScreenshot("login");

  const devTools = await page.context().newCDPSession(page);
  const { errors, manifest } = await devTools.send("Page.getAppManifest");
  const url = `${cluster.url}chat`;
  expect(errors).toEqual([]);
  expect(manifest).toMatchObject({ name: NAME, id: url, startUrl: url, scope: url, display: "kStandalone" });
  expect(await page.evaluate(async () => (await navigator.serviceWorker.ready).scope)).toBe(url);

  await register(tab, "alice");
  await tab.shows("#brand", NAME);
  await expect(tab.at("#brand img")).toHaveJSProperty("src", `${cluster.url}chat/logo`);
  await choose(tab, "Notes to self");
  await say(tab, "a `note`");
  await hasReceipt(tab, "note", /Sent|Read/);
  await expect(page).toHaveTitle(NAME);
  const hues = { light: /^rgb\(1\d\d, \d\d\d?, 0\)$/, dark: /^rgb\((1\d\d), 0, \1\)$/ };
  for (const colorScheme of ["light", "dark"] as const) {
    await tab.emulate({ colorScheme });
    await expect(tab.at(".mine .bubble")).toHaveCSS("background-color", hues[colorScheme]);
    expect(await tab.accessibilityViolations()).toEqual([]);
    await tab.saveScreenshot(colorScheme);
  }

  await isInstalled(tab);
  await cluster.kill();
  tab.expectedProblems.push(/\b502\b/);
  await page.reload();
  await tab.shows(".mine .text", "a note");
  await tab.at("#brand img").evaluate((logo: HTMLImageElement) => logo.decode());
  await logOut(tab);
  await page.reload({ waitUntil: "commit" });
  await tab.shows("#not-started", "The server is not responding");
  await cluster.start();
  await tab.shows("#login h2", "Log in or register");
});
