import { expect, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import {
  addressOf,
  choose,
  friends,
  hasReceipt,
  LOGIN,
  logIn,
  logOut,
  pick,
  press,
  receives,
  reload,
  say,
  users,
} from "./steps.ts";

const warnsBeforeUnload = (tab: Tab) =>
  tab.page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
const stored = (tab: Tab) => tab.page.evaluate(() => ({ ...localStorage, ...sessionStorage }));

test("a login survives reloads without a stored password, and a logout leaves nothing", async ({ open }) => {
  const [alice] = await users(open, ["alice"]);
  await choose(alice, "Notes to self");
  await say(alice, "between us");
  await hasReceipt(alice, "between us", "Sent");
  const before = await stored(alice);
  expect(JSON.stringify(before)).not.toMatch(/secret|between us/);
  await reload(alice);
  await reload(alice);
  await alice.shows(".mine .text", "between us");

  await logOut(alice);
  expect(await alice.text("html")).not.toContain("between us");
  expect(await stored(alice)).toEqual({ "tim.name": '"alice"', "tim.device": before["tim.device"] });
  // The server has revoked the token too.
  await alice.page.evaluate((session) => sessionStorage.setItem("tim.session", session), before["tim.session"]);
  await alice.page.reload();
  await alice.shows("#login .error", "Your session has expired. Log in again. (4115");
});

/** Runs in the page. Makes the server appear to have another version of the page. */
function fakeUpgrade(): void {
  const original = window.fetch;
  window.fetch = async (url, options) => {
    const response = await original(url, options);
    if (!String(url).endsWith("chat/about")) return response;
    return Response.json({ ...(await response.json()), page: "upgraded" });
  };
}

test("full_ an outage keeps unsent messages, resets presence and reveals an upgrade", async ({ open, cluster }) => {
  const [alice, bob] = await friends(open);
  await alice.page.evaluate(fakeUpgrade);
  expect(await warnsBeforeUnload(alice)).toBe(false);
  await cluster.kill();
  for (const tab of [alice, bob]) {
    await tab.shows("#connection", "Reconnecting");
    await say(tab, "written without a connection");
    await hasReceipt(tab, "written without", "Sending");
    expect(await warnsBeforeUnload(tab)).toBe(true);
  }
  await press(bob, "Account and settings");
  await pick(bob, "Log out");
  await bob.shows("dialog", "They are lost if you log out now");
  await pick(bob, "Cancel");
  await pick(bob, "Log out");
  await pick(bob, "Log out");
  await bob.shows("#toast", "You are logged out.");
  expect(await warnsBeforeUnload(bob)).toBe(false);

  await cluster.start();
  await hasReceipt(alice, "written without", "Sent");
  await alice.shows("#peer-state", "offline");
  await logIn(bob, "bob");
  await choose(bob, "alice");
  await expect(bob.at(".text")).toHaveText(["written without a connection"]);
  await alice.shows("#other-version", "A new version of this page");
  await say(bob, "read on the old page");
  await receives(alice, "read on the old page");
  await expect(bob.at("#other-version")).toBeEmpty();
  await alice.click("#other-version button", "Reload");
  await expect(alice.at("#other-version")).toBeEmpty();
  await receives(alice, "read on the old page");
});

test.describe("with two sessions per account", () => {
  test.use({ clusterOptions: { config: "[sessions]\nper_account_max = 2\n", admin: true } });

  test("full_ a second device sees the same messages, and can end the first one's session", async ({ open }) => {
    const [laptop] = await users(open, ["alice"]);
    const phone = await open(LOGIN);
    await logIn(phone, "alice");
    await choose(laptop, "Notes to self");
    await say(laptop, "from the laptop");
    await phone.shows("#conversations .preview", "from the laptop");
    await press(phone, "Account and settings");
    await phone.click("#devices button", "Remove");
    await laptop.shows("#login .error", "You were logged out");
    await expect(phone.at("#devices > *")).toHaveCount(1);
  });

  test("full_ system messages are shown, also after a time offline", async ({ open, cluster, request }) => {
    const [alice] = await users(open, ["alice"]);
    const accounts = [await addressOf(alice)];
    async function send(text: string): Promise<void> {
      const headers = { Authorization: `Bearer ${cluster.tokens?.operate}` };
      const response = await request.post(`${cluster.adminUrl}api/v1/system-messages`, {
        headers,
        data: { accounts, text },
      });
      expect([response.status(), await response.json()]).toMatchObject([200, { told: 1 }]);
    }
    await send("maintenance at ten");
    await alice.shows(".badge", "1 unread");
    await choose(alice, "System");
    await receives(alice, "maintenance at ten");
    await expect(alice.at(".badge")).toHaveCount(0);
    for (const control of [".composer", ".older", ".more", "#show-details"]) await alice.hides(control);

    await logOut(alice);
    await send("it took five minutes");
    await logIn(alice, "alice");
    await choose(alice, "System");
    await receives(alice, "it took five minutes");
  });
});
