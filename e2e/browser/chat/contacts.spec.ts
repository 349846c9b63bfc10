import { expect, test } from "../support/fixtures.ts";
import { addressOf, choose, pick, press, reload, requestFriend, say, startNew, submit, users } from "./steps.ts";

test("full_ a request by name is declined, repeated and accepted, and a typo keeps the form", async ({
  open,
  cluster,
}) => {
  const [alice, bob] = await users(open, ["alice", "bob 哈"]);
  const names = await alice.page.evaluateHandle((url) => import(url), "./chat/names.js");
  for (const name of ["alice", "bob 哈", "", "a much longer name than anybody has, with spaces"]) {
    expect(await names.evaluate(({ addressOf }, name) => addressOf(name), name)).toBe(await cluster.accountId(name));
  }
  // A short name that happens to have the check byte of an address is still a name.
  expect(await cluster.isAccountId("bob")).toBe(true);
  const found = await names.evaluate(({ finder, addressOf }) => finder("alice", addressOf("alice"))("bob"));
  expect(found).toBe(await cluster.accountId("bob"));

  await requestFriend(alice, "bbo", "it is me");
  await alice.shows("dialog .error", "There is no account with this name or address. (4106");
  await expect(alice.at("dialog [name=account]")).toHaveValue("bbo");
  await submit(alice, "alice");
  await alice.shows("dialog .error", "You cannot add this account, or your own. (4105");
  await expect(alice.at("#conversations > *")).toHaveCount(1);
  await submit(alice, "bob 哈");
  await alice.shows("#peer-state", "friend request sent");
  await say(alice, "too early");
  await alice.shows("[data-state=failed] .note", "Only friends can message each other. (4105");

  await reload(bob);
  await bob.shows("#requests .preview", "it is me");
  await expect(bob.page).toHaveTitle(/^\(1\)/);
  await press(bob, "Decline alice");
  await expect(bob.at("#requests > *")).toHaveCount(0);
  await alice.shows("#toast", "bob 哈 declined your friend request");

  await requestFriend(alice, "bob 哈");
  await bob.at("#requests button").first().press("Enter");
  await alice.shows("#peer-state", "online");
  await expect(bob.at("#conversations a").first()).toBeFocused();
  await alice.at(".more").click();
  await pick(alice, "Retry");
  await bob.shows("#conversations .preview", "too early");
});

test.describe("with a custom salt", () => {
  test.use({ clusterOptions: { config: '[accounts]\nsalt = "another"\n' } });

  test("full_ the page asks for addresses, and invitation links that cross make a friendship", async ({ open }) => {
    const tabs = await users(open);
    await startNew(tabs[0], "Add a friend");
    await expect(tabs[0].at("dialog[open] label").first()).toHaveText("Address");
    await pick(tabs[0], "Cancel");
    for (const [index, owner] of tabs.entries()) {
      const guest = tabs[1 - index];
      await press(owner, "Account and settings");
      await owner.click("#my-invitation", "Copy");
      await owner.shows("#settings-state", "link");
      expect(owner.page.url()).not.toContain("#add");
      const link = await owner.at("#my-invitation").evaluate(({ href }: HTMLAnchorElement) => href);
      await pick(owner, "Close");
      await guest.page.evaluate((link) => location.assign(link), link);
      await expect(guest.at("dialog [name=account]")).toHaveValue(await addressOf(owner));
      await pick(guest, "Send request");
      await expect(guest.at("dialog[open]")).toHaveCount(0);
    }
    await choose(tabs[1], "alice");
    for (const tab of tabs) await tab.shows("#peer-state", "online");
  });
});
