import { expect, test } from "../support/fixtures.ts";
import { expectErased } from "../support/stores.ts";
import type { Tab } from "../support/tab.ts";
import { tim } from "../support/terminal.ts";
import {
  isInstalled,
  LOGIN,
  logIn,
  openDetails,
  pick,
  press,
  receives,
  register,
  reload,
  requestFriend,
  say,
  startNew,
  submit,
} from "./steps.ts";

test.use({ clusterOptions: { federation: true } });

/** Joins with a new recovery key in the open dialog, chooses a name, and returns the key. */
async function join(tab: Tab, name: string): Promise<string> {
  await pick(tab, "I have no recovery key yet");
  const key = await tab.text(".recovery");
  await tab.page.getByLabel("I have saved it").check();
  await pick(tab, "Set up");
  await tab.page.getByLabel("Display name").fill(name);
  await pick(tab, "Save");
  await tab.shows("#other-chats", "Switch to your local account");
  return key;
}

const invitationOf = (tab: Tab) => tab.at("#my-invitation").evaluate((link: HTMLAnchorElement) => link.href);

test("users with one name on two clusters chat by address, and one moves", async ({ open, cluster }) => {
  const [alice, other] = [await open(LOGIN), await open(LOGIN, { base: cluster.peerUrl ?? "" })];
  for (const tab of [alice, other]) await register(tab, "alice");

  await press(other, "Join the network");
  expect(await other.accessibilityViolations()).toEqual([]);
  await join(other, "Alice of beta");
  await press(other, "Account and settings");
  await other.shows("#hosts", "(this server)");
  const invitation = await invitationOf(other);
  expect(invitation).toContain(`/chat#add=tim:${await other.text("#my-address")}?via=`);
  await pick(other, "Close");
  await press(other, "Switch to your local account");

  // An invitation in the local account's form leads to joining.
  await requestFriend(
    alice,
    invitation.replace(/(?<=timc1)./, (first) => (first === "q" ? "p" : "q")),
  );
  await alice.shows("dialog .error", "This address has a typo.");
  await submit(alice, invitation);
  const key = await join(alice, "Alice of alpha");
  await pick(alice, "Send request");
  // The local account's list has the address's requests and chats too.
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
  await press(moved, "Join the network");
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
  const own = await invitationOf(alice);
  await pick(alice, "Close");
  await moved.page.getByLabel("My invitation link").fill(own);
  await pick(moved, "Join");
  await moved.click("#conversations a", "Alice abroad");
  await receives(moved, "hello from the other cluster");
  await press(alice, "Account and settings");
  await pick(alice, "Leave this host…");
  await submit(alice, key);
  await alice.shows("#other-chats", "Join the network");
  await say(other, "after the move");
  await receives(moved, "after the move");
});

test("a link invites a new user, and a member continues a room with a non-friend", async ({ open, cluster }) => {
  const base = cluster.peerUrl ?? "";
  const [alice, bob] = [await open(LOGIN), await open(LOGIN, { base })];
  await register(alice, "alice");
  await press(alice, "Join the network");
  await join(alice, "Alice");
  await press(alice, "Account and settings");
  await alice.shows("#hosts", "(this server)");
  const invitation = await invitationOf(alice);
  await pick(alice, "Close");

  const carol = await open(`chat${new URL(invitation).hash}`);
  await carol.shows("#view", "paste this link");
  await register(carol, "carol");
  await join(carol, "Carol");
  await pick(carol, "Send request");
  await alice.click("#requests button", "Accept");
  await alice.shows("#conversations", "Carol");
  await register(bob, "bob");
  await requestFriend(bob, invitation);
  await join(bob, "Bob");
  await pick(bob, "Send request");
  await alice.shows("#requests", "Bob");
  await alice.click("#requests button", "Accept");
  await alice.shows("#conversations", "Bob");

  await startNew(alice, "Create a room");
  await alice.page.getByLabel("Room name").fill("Plans");
  for (const name of ["Bob", "Carol"]) await alice.page.getByRole("checkbox", { name }).check();
  await pick(alice, "Create");
  await alice.shows("#peer", "Plans");
  await say(alice, "in the first room");
  await bob.click("#conversations a", "Plans");
  await receives(bob, "in the first room");
  await openDetails(bob);
  await bob.click("#actions button", "Continue in a new room");
  await pick(bob, "Continue");
  await expect(bob.at("#conversations a").filter({ hasText: "Plans" })).toHaveCount(2);
  await expect(bob.at(".theirs .text")).toHaveCount(0);
  await say(bob, "in the second room");

  await press(carol, "Switch to your local account");
  await carol.click("#conversations a", "in the second room");
  await receives(carol, "in the second room");
  await openDetails(carol);
  await carol.shows("#actions", "Open Alice’s part of this room");
  await carol.review("continued-room");
  await carol.click("#actions button", "Open Alice’s part of this room");
  await receives(carol, "in the first room");
});

test.describe("with two browsers", () => {
  test.use({ clusterOptions: { federation: true, config: "[sessions]\nper_account_max = 4\n" } });

  test("removing a browser from the local account also takes its keys of the address", async ({ open }) => {
    const [alice, phone] = [await open(LOGIN), await open(LOGIN)];
    await register(alice, "alice");
    await press(alice, "Join the network");
    const key = await join(alice, "Alice");
    await logIn(phone, "alice");
    await press(phone, "Switch to your address");
    await press(phone, "Account and settings");
    await pick(phone, "Enter recovery key");
    await submit(phone, key);
    await phone.shows("#encryption-state", "This device has your keys");

    await press(alice, "Switch to your local account");
    await press(alice, "Account and settings");
    await expect(alice.at("#devices li").filter({ hasText: "has keys" })).toHaveCount(2);
    await alice.click("#devices button", "Remove");
    await submit(alice, key);
    await phone.shows("#login .error", "This device was removed");
    await expectErased(phone.page);
    await alice.shows("dialog h2", "Change your password");
    await pick(alice, "Cancel");
    await expect(alice.at("#devices li")).toHaveCount(1);
  });
});

test.describe("with partners", () => {
  test.use({ clusterOptions: { federation: true, partners: true } });

  test("the page and the terminal continue at the standby, also after a reload", async ({ open, cluster }) => {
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
      await press(tab, "Join the network");
      await tab.shows("dialog", "It sees whom you talk to.");
      await tab.saveScreenshot(`standby-${name}`);
      await join(tab, name);
    }
    await press(bob, "Account and settings");
    await bob.shows("#hosts", "(this server)");
    const invitation = await invitationOf(bob);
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
    await tim(cluster, 0, "network", "join", "--as", "carol").finish();
    const carol = tim(cluster, 0, "chat", "--as", "carol", invitation);
    try {
      await bob.click("#requests button", "Accept");
      carol.type("from the terminal");
      await bob.shows("#conversations", "from the terminal");
      await bob.click("#conversations a", "Alice");
      await cluster.kill();
      await test.step("failover", async () => {
        carol.type("the terminal continues");
        await say(alice, "through the standby");
        await receives(bob, "through the standby");
        await bob.shows("#conversations", "the terminal continues");
      });
      await bob.click("#conversations a", "the terminal continues");
      // Until the new chat is shown, the field is that of the previous one.
      await expect(bob.at(".theirs .text")).toHaveText(["from the terminal", "the terminal continues"]);
      await say(bob, "good to hear");
      await carol.shows("good to hear");
    } finally {
      carol.kill();
    }
    await bob.click("#conversations a", "Alice");
    await receives(bob, "through the standby");
    await say(bob, "still here");
    await receives(alice, "still here");
    await expect(alice.at(".mine .meta").filter({ hasText: "on one server only" })).toHaveCount(1);
    await alice.saveScreenshot("standby-in-use");
    await alice.page.reload();
    await receives(alice, "before the outage");
    await say(alice, "after a reload");
    await receives(bob, "after a reload");
    await expect(bob.at(".theirs .text")).toHaveCount(2);
  });
});
