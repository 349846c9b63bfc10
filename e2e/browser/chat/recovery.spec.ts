import { readFile } from "node:fs/promises";
import { expect, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { LOGIN, pick, press, receives, register, requestFriend, say, submit } from "./steps.ts";

test.use({
  clusterOptions: {
    federation: true,
    partners: true,
    config: "[sessions]\nper_account_max = 4\n",
    peerConfig: '[security]\nprofile = "public"\n[sessions]\nper_account_max = 4\n',
  },
});

/** Registers and joins with a new key. Returns the downloaded file's text, and the invitation. */
async function join(tab: Tab, name: string): Promise<{ saved: string; invitation: string }> {
  await register(tab, name.toLowerCase());
  await press(tab, "Join the network");
  await pick(tab, "I have no recovery key yet");
  const [download] = await Promise.all([tab.page.waitForEvent("download"), pick(tab, "Download")]);
  await tab.page.getByLabel("I have saved it").check();
  await pick(tab, "Set up");
  await tab.page.getByLabel("Display name").fill(name);
  await pick(tab, "Save");
  await tab.shows("#other-chats", "Switch to your local account");
  await press(tab, "Account and settings");
  await tab.shows("#hosts", "(this server)");
  const invitation = await tab.at("#my-invitation").evaluate((link: HTMLAnchorElement) => link.href);
  await pick(tab, "Close");
  return { saved: await readFile(await download.path(), "utf8"), invitation };
}

async function logInWithKey(tab: Tab, key: string): Promise<void> {
  await press(tab, "Use a recovery key");
  await tab.page.getByLabel("Recovery key", { exact: true }).fill(key);
  await pick(tab, "Log in");
}

test("after the loss of the home and the only device, the saved key restores everything", async ({ open, cluster }) => {
  const [alice, bob] = [await open(LOGIN), await open(LOGIN)];
  const { saved } = await join(alice, "Alice");
  const bobs = await join(bob, "Bob");
  await requestFriend(alice, bobs.invitation);
  await bob.click("#requests button", "Accept");
  await bob.click("#conversations a", "Alice");
  await say(bob, "before the loss");
  await alice.click("#conversations a", "Bob");
  await receives(alice, "before the loss");
  await alice.page.close();

  // A key of an earlier version names no host.
  const [key = "", home, standby = ""] = saved.trim().split(" ");
  expect(home).toBe(cluster.socketUrls[0]);
  const base = new URL(".", standby.replace("ws", "http")).href;
  expect(base).toBe(cluster.peerUrl);
  const atHome = await open(LOGIN);
  await press(atHome, "Use a recovery key");
  const file = { name: "timcluster.recovery", mimeType: "text/plain", buffer: Buffer.from(`${key}\n`) };
  await atHome.page.getByLabel("Or open its file").setInputFiles(file);
  await expect(atHome.page.getByLabel("Recovery key", { exact: true })).toHaveValue(key);
  await pick(atHome, "Log in");
  await atHome.shows("#conversations a", "before the loss");
  await atHome.click("#conversations a", "Bob");
  await receives(atHome, "before the loss");
  await atHome.page.close();
  await expect(async () => {
    await press(bob, "Account and settings");
    const state = await bob.text("#standby-state");
    await pick(bob, "Close");
    expect(state).toContain("takes over");
  }).toPass();

  bob.expectedUrls.push(base, base.replace("http", "ws"));
  bob.expectedProblems.push(/net::ERR_CONNECTION_REFUSED/);
  await cluster.kill();
  await bob.shows("#connection", "continue at your standby server");

  const recovered = await open(LOGIN, { base });
  await expect(recovered.at("#code-field")).toBeVisible();
  await recovered.page.getByLabel("Stay logged in").check();
  await logInWithKey(recovered, saved);
  await recovered.click("#conversations a", "Bob");
  await receives(recovered, "before the loss");
  await say(recovered, "with the key alone");
  await receives(bob, "with the key alone");
  await recovered.page.reload();
  await say(bob, "welcome back");
  await receives(recovered, "welcome back");

  await recovered.shows("#connection", "does not respond. Your network chats continue");
  await press(recovered, "Account and settings");
  await recovered.shows("#hosts", "(does not respond)");
  await recovered.shows("#hosts", `${new URL(base).host} (this server)`);
  await pick(recovered, "Replace a lost host…");
  await recovered.shows("#own-invitation", "tim:timc1");
  await recovered.page.keyboard.press("Escape");
  await pick(recovered, "Save your key with your hosts…");
  await submit(recovered, bobs.saved);
  await recovered.shows("dialog .error", "not the recovery key of your address");
  await submit(recovered, key);
  await recovered.click("summary", "QR code");
  await expect(recovered.page.getByRole("img", { name: "QR code" })).toBeVisible();
  expect(await recovered.accessibilityViolations()).toEqual([]);
  await recovered.saveScreenshot("saved-key");
  await recovered.page.keyboard.press("Escape");
  await pick(recovered, "Log out");
  await recovered.shows("#toast", "You are logged out.");
});

test("a server that does not host the address links to those that the key names", async ({ open, cluster }) => {
  const alice = await open(LOGIN);
  await register(alice, "alice");
  await press(alice, "Join the network");
  await alice.page.getByLabel("Use a standby server").uncheck();
  await pick(alice, "I have no recovery key yet");
  const [download] = await Promise.all([alice.page.waitForEvent("download"), pick(alice, "Download")]);

  const elsewhere = await open(LOGIN, { base: cluster.peerUrl ?? "" });
  elsewhere.expectsWebSocket = false;
  await logInWithKey(elsewhere, await readFile(await download.path(), "utf8"));
  await elsewhere.shows("dialog .error", "does not host your address");
  await expect(elsewhere.at("#other-hosts a")).toHaveAttribute("href", `${cluster.url}chat#login`);
});
