// Uses real windows on a virtual display, because a headless page always has the focus.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { findProgram } from "../support/programs.ts";
import { Tab } from "../support/tab.ts";
import { addressOf, choose, LOGIN, message, press, receives, register, reload } from "./steps.ts";

test.use({ clusterOptions: { config: "[accounts]\nallow_non_friend_messages = true\n" } });

test("a window without focus leaves messages unread, and the page offers notifications once", async ({
  playwright,
  launchOptions,
  cluster,
  logIn,
}) => {
  const display = spawn(findProgram("Xvfb"), ["-displayfd", "1", "-screen", "0", "1280x800x24"]);
  const exit = once(display, "exit");
  const [number] = await once(display.stdout, "data");
  const env = { ...process.env, DISPLAY: `:${String(number).trim()}` };
  const browser = await playwright.chromium.launch({
    ...launchOptions,
    executablePath: findProgram("chromium"),
    headless: false,
    env,
  });
  try {
    async function openWindow() {
      const context = await browser.newContext({ permissions: ["notifications"], serviceWorkers: "block" });
      return context.newPage();
    }
    const [other, alice, bob] = [await openWindow(), new Tab(await openWindow(), cluster.url), await logIn("bob")];
    const state = () => alice.page.evaluate(() => ({ isHidden: document.hidden, hasFocus: document.hasFocus() }));
    await alice.goto(LOGIN);
    await register(alice, "alice");
    await alice.review("offer");
    await press(alice, "No, thanks");
    await reload(alice);
    const to = { account: await addressOf(alice) };
    await expect(alice.at("#offer")).toHaveCount(0);
    await alice.page.evaluate(() => localStorage.removeItem("tim.declined"));
    await reload(alice);
    await press(alice, "Turn on");
    await expect.poll(() => alice.page.evaluate(() => localStorage["tim.notify"])).toContain(to.account);
    await press(alice, "Account and settings");
    for (const id of ["#push", "#sound"]) await expect(alice.at(id)).toBeChecked();
    await alice.at("#sound").uncheck();
    await alice.at("#push").uncheck();
    await alice.page.keyboard.press("Escape");

    // Playwright emulates the focus, and does so again after each navigation.
    for (const page of [other, alice.page]) {
      await (await page.context().newCDPSession(page)).send("Emulation.setFocusEmulationEnabled", { enabled: false });
    }
    await bob.updateProfile({ nickName: "Bob" });
    const seen = await bob.send(to, "while she looks");
    await alice.page.bringToFront();
    await choose(alice, "Bob");
    const position = async () => (await bob.receipts(to)).get(to.account);
    await expect.poll(position).toBe(seen.mid);

    await other.bringToFront();
    await expect.poll(state).toEqual({ isHidden: false, hasFocus: false });
    const missed = await bob.send(to, "while she works elsewhere");
    await receives(alice, "while she works elsewhere");
    await expect(alice.page).toHaveTitle(/^\(1\)/);
    await bob.send(to, "and another");
    await expect(alice.page).toHaveTitle(/^\(2\)/);
    expect(await position()).toBe(seen.mid);

    await alice.page.bringToFront();
    await expect.poll(position).toBeGreaterThan(missed.mid);
    await expect(message(alice, "while she works elsewhere").locator(".divider")).toHaveText("Unread messages");
    await expect(alice.page).toHaveTitle(/^[^(]/);
  } finally {
    await browser.close();
    display.kill();
    await exit;
  }
});
