import { readFileSync } from "node:fs";
import { expect, test } from "../support/fixtures.ts";
import { storedIn } from "../support/stores.ts";
import type { Tab } from "../support/tab.ts";
import {
  actOn,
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
  register,
  reload,
  say,
  setStatus,
  users,
  usersByForm,
} from "./steps.ts";

const warnsBeforeUnload = (tab: Tab) =>
  tab.page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
const stored = (tab: Tab) => tab.page.evaluate(() => ({ ...localStorage, ...sessionStorage }));

test("a login and a draft survive closing the tab and follow the user between tabs, until the logout", async ({
  open,
}) => {
  const [first] = await usersByForm(open, ["alice"]);
  await choose(first, "Notes to self");
  await say(first, "between us");
  await hasReceipt(first, "between us", "Sent");
  await first.at("textarea").fill("half a thought");
  const before = await stored(first);
  expect(JSON.stringify(await storedIn(first.page))).not.toMatch(/secret|between us|half a thought/);

  const alice = await open("chat", { sameProfileAs: first });
  await alice.shows("#conversations .preview", "Draft: half a thought");
  await first.shows("#paused", "open in another tab");
  await first.page.evaluate(() => dispatchEvent(new Event("focus")));
  await expect(first.at("textarea")).toHaveValue("half a thought");
  await alice.shows("#paused", "open in another tab");
  await first.page.close();
  await reload(alice);
  await choose(alice, "Notes to self");
  await alice.shows(".mine .text", "between us");

  await logOut(alice);
  expect(await alice.text("html")).not.toContain("between us");
  expect(await stored(alice)).toEqual({ "tim.name": '"alice"', "tim.device": before["tim.device"] });
  const databases = async () => Object.keys((await storedIn(alice.page)).databases);
  await expect.poll(async () => (await databases()).filter((name) => name !== "tim.encryption")).toEqual([]);
  // The server has revoked the credential too.
  await alice.page.evaluate((login) => localStorage.setItem("tim.login", login), before["tim.login"]);
  await alice.page.reload();
  await alice.shows("#login .error", "Your session has expired. Log in again. (4115");
  await alice.hides("#resume");
});

test("on plain HTTP, tabs hand a draft over too, and a full storage stops no message", async ({ open, cluster }) => {
  const base = cluster.url.replace("127.0.0.1", "chat.example");
  const first = await open(LOGIN, { base });
  await first.shows("#login .hint", "stores your chats unencrypted");
  await register(first, "alice");
  await choose(first, "Notes to self");
  await first.at("textarea").fill("half a thought");
  const second = await open(first.page.url(), { base, sameProfileAs: first });
  for (const tab of [first, second]) tab.expectedProblems.push(/Cross-Origin-Opener-Policy header has been ignored/);
  await first.shows("#paused", "open in another tab");
  await second.page.evaluate(() => {
    Storage.prototype.setItem = () => {
      throw new DOMException("full", "QuotaExceededError");
    };
  });
  await second.at("textarea").press("Enter");
  await hasReceipt(second, "half a thought", "Sent");
});

test("without staying logged in, a token survives reloads until the logout", async ({ open }) => {
  const alice = await open(LOGIN);
  await alice.at("#stay").uncheck();
  await register(alice, "alice");
  await setStatus(alice, "at the sea");
  const before = await stored(alice);
  expect(await alice.page.evaluate(() => JSON.stringify(localStorage))).not.toMatch(/tim\.(login|session|work|drafts)/);
  await reload(alice);
  await reload(alice);
  await press(alice, "Account and settings");
  await expect(alice.at("#status")).toHaveValue("at the sea");
  await pick(alice, "Log out");
  await alice.shows("#toast", "You are logged out.");
  await alice.page.evaluate((session) => sessionStorage.setItem("tim.session", session), before["tim.session"]);
  await alice.page.reload();
  await alice.shows("#login .error", "Your session has expired. Log in again. (4115");
});

test.describe("on a server without device credentials", () => {
  test.use({ clusterOptions: { config: "[accounts]\ndevice_credential_seconds = 0\n" } });

  test("the login lasts as long as the tab, and the page says so", async ({ open }) => {
    const [alice] = await usersByForm(open, ["alice"]);
    await alice.shows("#toast", "only until you close the tab");
    await reload(alice);
  });
});

test("an unsent message of a day ago waits for a retry, and a new password keeps the login", async ({
  open,
  cluster,
}) => {
  const [alice] = await users(open, ["alice"]);
  await press(alice, "Account and settings");
  await pick(alice, "Change password");
  await alice.page.getByLabel("Current password").fill("secret");
  await alice.enter("[autocomplete=new-password]", "another");
  await expect(alice.at("dialog [type=password]")).toHaveCount(0);
  await alice.shows("#toast", "Your password was changed.");
  await pick(alice, "Name and picture");
  await alice.enter("dialog [name=name]", "   ");
  await expect(alice.at("dialog [name=name]:invalid")).toHaveValue("");
  await pick(alice, "Cancel");
  await pick(alice, "Close");
  await choose(alice, "Notes to self");
  await cluster.kill();
  await alice.shows("#connection", "Reconnecting");
  await say(alice, "written offline");
  await hasReceipt(alice, "written offline", "Sending");
  alice.page.on("dialog", (dialog) => dialog.accept());
  const url = alice.page.url();
  await alice.page.goto("about:blank");
  await cluster.start();
  await alice.page.addInitScript("{ const { now } = Date; Date.now = () => now() + 86_400_000 }");
  await alice.goto(url);
  await alice.shows(".note", "The page was closed");
  await actOn(alice, "written offline", "Retry");
  await hasReceipt(alice, "written offline", "Sent");
  await reload(alice);
  await expect(alice.at(".text")).toHaveText(["written offline"]);
});

/** What the page of 0.4.0 stored for alice, without her credential. */
const RELEASED = JSON.parse(readFileSync(new URL("storage-0.4.0.json", import.meta.url), "utf8"));

test("the draft, unsent text, status and keys of 0.4.0 are taken over once", async ({ open }) => {
  const alice = await open(LOGIN);
  await alice.page.evaluate((released) => {
    Object.assign(localStorage, released.localStorage);
    const { name, version, store, key, text } = released.indexedDB;
    const request = indexedDB.open(name, version);
    request.onupgradeneeded = () => request.result.createObjectStore(store).put(new TextEncoder().encode(text), key);
    return new Promise((resolve) => request.addEventListener("success", () => resolve(request.result.close())));
  }, RELEASED);
  await register(alice, "alice");
  await alice.shows("#conversations .preview", "Draft: half a thought");
  await choose(alice, "Notes to self");
  await expect.poll(() => stored(alice).then(JSON.stringify)).not.toContain("milk");
  const sent: string[] = [];
  alice.page.on("websocket", (socket) => socket.on("framesent", ({ payload }) => sent.push(String(payload))));
  await reload(alice);
  await expect(alice.at("textarea")).toHaveValue("half a thought");
  await expect(alice.at("[data-state=failed] .text")).toHaveText(["milk", "bread"]);
  await alice.shows(".note", "The page was closed");

  await say(alice, "shopping");
  await actOn(alice, "milk", "Retry");
  await hasReceipt(alice, "milk", "Sent");
  // With its ID, a retry cannot duplicate a message that the server has.
  expect(sent.join()).toContain("1237364610984234");
  await actOn(alice, "bread", "Discard");
  await reload(alice);
  await expect(alice.at(".text")).toHaveText(["shopping", "milk"]);
  await alice.shows(".reply .quote", "shopping");
  await expect(alice.at("textarea")).toHaveValue("");
  await press(alice, "Account and settings");
  await expect(alice.at("#status")).toHaveValue("at the sea");
  await alice.shows("#my-fingerprint", RELEASED.fingerprint);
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

test("an outage keeps unsent messages, resets presence and reveals an upgrade", async ({ open, cluster }) => {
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

  test("a second device sees the same messages, and can end the first one's session", async ({ open }) => {
    const [laptop] = await users(open, ["alice"]);
    const phone = await open(LOGIN);
    await logIn(phone, "alice");
    await choose(laptop, "Notes to self");
    await say(laptop, "from the laptop");
    await phone.shows("#conversations .preview", "from the laptop");
    await press(phone, "Account and settings");
    await phone.click("#devices button", "Remove");
    await laptop.shows("#login .error", "This device was removed");
    await expect(phone.at("#devices > *")).toHaveCount(1);
    await laptop.hides("#resume");
    await logIn(laptop, "alice");
  });

  test("system messages are shown, also after a time offline", async ({ open, cluster, request }) => {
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
