import { expect, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import {
  choose,
  friends,
  isStored,
  LOGIN,
  logIn,
  logOut,
  NO_LOGIN_INTERVAL,
  receives,
  register,
  say,
} from "./steps.ts";

const warnsBeforeUnload = (tab: Tab) =>
  tab.page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));

test("leaving with unsent messages needs a confirmation", async ({ open, cluster }) => {
  const [alice] = await friends(open);
  await say(alice, "stored");
  await isStored(alice);
  expect(await warnsBeforeUnload(alice)).toBe(false);

  await cluster.kill();
  await alice.shows("#connection", "Reconnecting");
  await say(alice, "not yet sent");
  await alice.shows("#messages .mine .meta", "waiting for the connection");
  expect(await warnsBeforeUnload(alice)).toBe(true);
  await alice.click("#log-out", "Log out");
  await alice.shows("dialog", "They are lost if you log out now");
  await alice.click("dialog button", "Cancel");
  await alice.shows("#messages .mine .text", "not yet sent");
  await alice.click("#log-out", "Log out");
  await alice.click("dialog button", "Log out");
  await alice.shows("#announcements", "You are logged out.");
  expect(await warnsBeforeUnload(alice)).toBe(false);
});

test("a logout leaves nothing to read", async ({ open }) => {
  const [alice, bob] = await friends(open);
  await say(alice, "between us");
  await bob.shows("#announcements", "alice: between us");
  await logOut(bob);
  expect(await bob.text("html")).not.toContain("between us");
  expect(await bob.at("#login-error").textContent()).toBe("");
  await bob.click("#to-demo", "Try it");
  await bob.shows("#people-here .about", "online at");
  expect((await bob.at("#news").textContent())?.trim()).toBe("");
});

test("a friend who left during an outage is offline after it", async ({ open, cluster }) => {
  const [alice, bob] = await friends(open);
  await cluster.kill();
  await alice.shows("#connection", "Reconnecting");
  await logOut(bob);
  await cluster.start();
  await alice.shows("#connection", "Online");
  await alice.shows("#contacts .about", "offline");
});

/** Runs in the page. Makes the server appear to have another version of the page. */
function fakeUpgrade(): void {
  const original = window.fetch;
  window.fetch = async (url, options) => {
    const response = await original(url, options);
    if (!String(url).endsWith("/chat/about")) return response;
    return Response.json({ ...(await response.json()), page: "upgraded" });
  };
}

test.describe("without a login interval", () => {
  test.use({ clusterOptions: { config: NO_LOGIN_INTERVAL } });

  test("a broken connection is restored, but a replaced session is not", async ({ open, cluster }) => {
    const [alice, bob] = await friends(open);
    await cluster.kill();
    await alice.shows("#connection", /Reconnecting \(attempt (?!1\))\d+\)/);
    await say(alice, "written without a connection");
    await alice.shows("#messages .mine .meta", "waiting for the connection");
    await cluster.start();
    await alice.shows("#connection", "Online");
    await isStored(alice);
    await receives(bob, "written without a connection");

    const elsewhere = await open(LOGIN);
    await logIn(elsewhere, "alice");
    await alice.shows("#login-error", "This page does not reconnect by itself");
    await elsewhere.shows("#connection", "Online");
  });

  test("a page from before an upgrade keeps working and offers a reload", async ({ open, cluster }) => {
    const [alice, bob] = await friends(open);
    await alice.page.evaluate(fakeUpgrade);
    await cluster.kill();
    await cluster.start();
    await alice.shows("#other-version", "another version of this page");
    await say(alice, "written on the old page");
    await receives(bob, "written on the old page");
    await say(bob, "read on the old page");
    await receives(alice, "read on the old page");
    expect(await bob.at("#other-version").textContent()).toBe("");

    await alice.click("#other-version button", "Load the other one");
    await alice.shows("#login h2", "Log in or register");
    await logIn(alice, "alice");
    await choose(alice, "bob");
    await receives(alice, "read on the old page");
    expect(await alice.at("#other-version").textContent()).toBe("");
  });
});

test.describe("with an administrator", () => {
  test.use({ clusterOptions: { config: NO_LOGIN_INTERVAL, admin: true } });

  test("system messages are shown, also after a time offline", async ({ open, cluster, request }) => {
    const alice = await open(LOGIN);
    const accounts = [await register(alice, "alice")];
    async function send(text: string): Promise<void> {
      const headers = { Authorization: `Bearer ${cluster.tokens?.operate}` };
      const response = await request.post(`${cluster.adminUrl}api/v1/system-messages`, {
        headers,
        data: { accounts, text },
      });
      expect([response.status(), await response.json()]).toMatchObject([200, { told: 1 }]);
    }
    await send("maintenance at ten");
    await alice.shows("#announcements", "System: maintenance at ten");
    await alice.shows("#contacts .unread", "1 new");
    await choose(alice, "System");
    await receives(alice, "maintenance at ten");
    for (const control of ["#write-form", "#older", "#block", "#messages button"]) await alice.hides(control);

    await logOut(alice);
    await send("it took five minutes");
    await logIn(alice, "alice");
    await alice.shows("#announcements", "System: it took five minutes");
    await choose(alice, "System");
    await receives(alice, "it took five minutes");
    await alice.shows("#messages .theirs .meta", "System");
  });
});
