import { expect, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { isInstalled, LOGIN, openDetails, pick, press, receives, register, reload, requestFriend, say, submit } from "./steps.ts";

test.use({ clusterOptions: { federation: true } });

/** Joins with a new recovery key in the open dialog, chooses a name, and returns the key. */
async function join(tab: Tab, name: string): Promise<string> {
  await pick(tab, "I have no recovery key yet");
  const key = await tab.text(".recovery");
  await tab.page.getByLabel("I have saved it").check();
  await pick(tab, "Set up");
  await tab.page.getByLabel("Display name").fill(name);
  await pick(tab, "Save");
  await tab.shows("#chats-title", "Network chats");
  return key;
}

test("users with one name on two clusters chat by address, and one moves", async ({ open, cluster }) => {
  const [alice, other] = [await open(LOGIN), await open(LOGIN, { base: cluster.peerUrl ?? "" })];
  for (const tab of [alice, other]) await register(tab, "alice");

  await press(other, "Network chats");
  expect(await other.accessibilityViolations()).toEqual([]);
  await join(other, "Alice of beta");
  await press(other, "Account and settings");
  await other.shows("#hosts", "(this server)");
  const invitation = (await other.at("#my-invitation").getAttribute("href")) ?? "";
  expect(invitation).toContain(`tim:${await other.text("#my-address")}?via=`);
  await pick(other, "Close");
  await press(other, "Local chats");

  // An invitation in the local account's form leads to joining.
  await requestFriend(
    alice,
    invitation.replace(/(?<=timc1)./, (first) => (first === "q" ? "p" : "q")),
  );
  await alice.shows("dialog .error", "This address has a typo.");
  await submit(alice, invitation);
  const key = await join(alice, "Alice of alpha");
  await pick(alice, "Send request");
  await press(other, "Network chats (1)");
  await other.shows("#requests", "Alice of alpha");
  await other.click("#requests button", "Accept");
  await other.click("#conversations a", "Alice of alpha");
  await say(other, "hello from the other cluster");
  await receives(alice, "hello from the other cluster");
  await alice.shows("#lock-text", "Verified");

  await openDetails(alice);
  await alice.click("#actions button", "Set a private name");
  await submit(alice, "Alice abroad");
  await alice.shows("#details-name", "Alice abroad");
  await reload(alice);
  await alice.shows("#peer", "Alice abroad");
  await say(alice, "after a reload");
  await receives(other, "after a reload");
  expect(await alice.accessibilityViolations()).toEqual([]);
  await alice.saveScreenshot("network");

  const moved = await open(LOGIN, { base: cluster.peerUrl ?? "" });
  await register(moved, "newcomer");
  await press(moved, "Network chats");
  await moved.page.getByLabel("Recovery key").fill(key);
  await moved.page.getByLabel("Drop my other hosts").check();
  await pick(moved, "Join");
  await moved.page.getByRole("dialog", { name: "unreadable" }).getByRole("button", { name: "Cancel" }).click();
  await moved.shows("dialog .error", "Nothing has changed");
  await moved.page.getByLabel("Drop my other hosts").uncheck();
  await moved.page.getByLabel("My invitation link").fill(invitation);
  await pick(moved, "Join");
  await moved.shows("dialog .error", "recovery key");
  await press(alice, "Account and settings");
  await alice.shows("#hosts", "(this server)");
  const own = (await alice.at("#my-invitation").getAttribute("href")) ?? "";
  await pick(alice, "Close");
  await moved.page.getByLabel("My invitation link").fill(own);
  await pick(moved, "Join");
  await moved.click("#conversations a", "Alice abroad");
  await receives(moved, "hello from the other cluster");
  await press(alice, "Account and settings");
  await pick(alice, "Leave this host…");
  await submit(alice, key);
  await alice.shows("#other-chats", "Network chats");
  await say(other, "after the move");
  await receives(moved, "after the move");
});

test.describe("with partners", () => {
  test.use({ clusterOptions: { federation: true, partners: true } });

  test("a chat continues at the standby, also after a reload", async ({ open, cluster }) => {
    const [alice, bob] = [await open(LOGIN), await open(LOGIN, { base: cluster.peerUrl ?? "" })];
    await alice.page.evaluate(() => sessionStorage.setItem("test.installs", "yes"));
    await alice.page.reload();
    await alice.page.getByLabel("Stay logged in").check();
    await register(alice, "alice");
    await register(bob, "bob");
    for (const [tab, name] of [
      [alice, "Alice"],
      [bob, "Bob"],
    ] as const) {
      await press(tab, "Network chats");
      await tab.shows("dialog", "It sees whom you talk to.");
      await tab.saveScreenshot(`standby-${name}`);
      await join(tab, name);
    }
    await press(bob, "Account and settings");
    await bob.shows("#hosts", "(this server)");
    const invitation = (await bob.at("#my-invitation").getAttribute("href")) ?? "";
    await pick(bob, "Close");
    await requestFriend(alice, invitation);
    await bob.click("#requests button", "Accept");
    await bob.click("#conversations a", "Alice");
    await say(bob, "before the outage");
    await alice.click("#conversations a", "Bob");
    await receives(alice, "before the outage");
    await press(alice, "Account and settings");
    await alice.shows("#standby-state", "takes over");
    await pick(alice, "Close");
    await isInstalled(alice);

    const partner = cluster.peerUrl ?? "";
    alice.expectedUrls.push(partner, partner.replace("http", "ws"));
    alice.expectedProblems.push(/net::ERR_CONNECTION_REFUSED/);
    await cluster.kill();
    await say(alice, "through the standby");
    await receives(bob, "through the standby");
    await say(bob, "still here");
    await receives(alice, "still here");
    await alice.saveScreenshot("standby-in-use");
    await alice.page.reload();
    await receives(alice, "before the outage");
    await say(alice, "after a reload");
    await receives(bob, "after a reload");
    await expect(bob.at(".theirs .text")).toHaveCount(2);
  });
});
