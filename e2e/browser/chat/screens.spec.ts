// Checks the main screens with axe-core, on a phone and a desktop and in both languages.

import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";

const { deviceName } = await import(new URL("../../../node/clients/web/account/device_name.js", import.meta.url).href);

const SIZES = [
  { width: 390, height: 844 },
  { width: 1280, height: 800 },
];
const WEBKIT = "AppleWebKit/537.36 (KHTML, like Gecko)";
const EDGE = `Mozilla/5.0 (Windows NT 10.0; Win64; x64) ${WEBKIT} Chrome/130.0.0.0 Safari/537.36 Edg/130.0.0.0`;
const LANGUAGES = [
  { locale: "en-GB", invited: "You are invited to a room", inviter: "Invited by Maya", device: "Edge on Windows" },
  { locale: "zh-CN", invited: "有人邀请你加入群聊", inviter: "由 Maya 邀请", device: "Windows 上的 Edge" },
];

async function check(tab: Tab, screen: string): Promise<void> {
  for (const size of SIZES) {
    await tab.page.setViewportSize(size);
    await tab.review(`${screen}-${size.width}`);
  }
}

for (const { locale, invited, inviter, device } of LANGUAGES) {
  test(`an invited visitor sees the room and inviter, and each screen passes axe in ${locale}`, async ({
    open,
    logIn,
  }) => {
    const maya = await logIn("maya");
    await maya.updateProfile({ nickName: "Maya" });
    const room = await maya.createRoom("Design <team>");
    const { token } = await maya.createLink(room, 3600);

    const tab = await open("chat", { locale, userAgent: EDGE });
    await expect(tab.at("#demo-encrypt")).toBeVisible();
    await check(tab, "demo");
    await tab.goto(`chat#link=${encodeURIComponent(token)}`);
    await tab.shows("#invited", invited);
    await check(tab, "login");
    await tab.at("#name").fill("李雷");
    await tab.at("#password").fill("secret");
    await tab.at("#register").click();
    await tab.shows("dialog .profile strong", "Design <team>");
    await tab.shows("dialog .profile", inviter);
    await check(tab, "invitation");

    await tab.at("dialog[open] .primary").click();
    await tab.shows("#peer", "Design <team>");
    await maya.send({ room }, "Welcome! The **plan** is at http://chat.example/plan");
    await tab.shows(".theirs .text", "Welcome!");
    await tab.enter("#conversation textarea", "谢谢, thank you");
    await tab.shows("[data-state=sent]", "thank you");
    await check(tab, "room");
    await tab.at("#show-details").click();
    await tab.shows("#members", "Maya");
    await check(tab, "details");
    await tab.goto("chat#");
    await tab.hides("#conversation");
    await check(tab, "list");
    await tab.at("#account").click();
    await tab.shows("#devices", device);
    await check(tab, "settings");
  });
}

test("a device is named by its own browser and system, not by those that it imitates", () => {
  const mac = `Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) ${WEBKIT} Version/18.0 Safari/605.1.15`;
  for (const [userAgent, maxTouchPoints, name] of [
    [mac, 0, "Safari on macOS"],
    [mac, 5, "Safari on iPad"],
    [`Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) ${WEBKIT} CriOS/130 Safari/604.1`, 5, "Chrome on iPhone"],
    [`Mozilla/5.0 (Linux; Android 10; K) ${WEBKIT} Chrome/130.0.0.0 Mobile Safari/537.36`, 5, "Chrome on Android"],
    ["Mozilla/5.0 (X11; Linux x86_64; rv:132.0) Gecko/20100101 Firefox/132.0", 0, "Firefox on Linux"],
    ["", 0, "Browser"],
  ]) {
    expect(deviceName({ userAgent, maxTouchPoints })).toBe(name);
  }
});
