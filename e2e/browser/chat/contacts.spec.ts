import { expect, test } from "../support/fixtures.ts";
import { addressOf, choose, pick, press, reload, requestFriend, say, submit, users } from "./steps.ts";

test("a request by name is declined, repeated and accepted, and a typo keeps the form", async ({ open }) => {
  const [alice, bob] = await users(open, ["alice", "bob 哈"]);
  await requestFriend(alice, "bbo", "it is me");
  await alice.shows("dialog .error", "There is no account with this name or address.");
  await expect(alice.at("dialog [name=account]")).toHaveValue("bbo");
  await submit(alice, "alice");
  await alice.shows("dialog .error", "You cannot add this account, or your own. (4105");
  await expect(alice.at("#conversations > *")).toHaveCount(1);
  await submit(alice, "bob 哈");
  await alice.shows("#peer-state", "friend request sent");
  await alice.shows(".restriction", "Your friend request is pending.");
  await alice.hides(".composer");

  await reload(bob);
  await bob.shows("#requests .preview", "it is me");
  await expect(bob.page).toHaveTitle(/^\(1\)/);
  await press(bob, "Decline alice");
  await expect(bob.at("#requests > *")).toHaveCount(0);
  await alice.shows("#toast", "bob 哈 declined your friend request");

  await requestFriend(alice, "bob 哈");
  await bob.at("#requests .buttons button").first().press("Enter");
  await alice.shows("#peer-state", "online");
  await expect(bob.at("#conversations a").first()).toBeFocused();
  await say(alice, "at last");
  await bob.shows("#conversations .preview", "at last");
});

test.describe("with a custom salt", () => {
  test.use({ clusterOptions: { config: '[accounts]\nsalt = "another"\n' } });

  test("names are found, and invitation links that cross make a friendship", async ({ open }) => {
    const tabs = await users(open);
    await users(open, ["carol"]);
    await requestFriend(tabs[0], "carol");
    await tabs[0].shows("#peer", "carol");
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
      await guest.shows("dialog[open] .profile strong", ["alice", "bob"][index]);
      await pick(guest, "Send request");
      await expect(guest.at("dialog[open]")).toHaveCount(0);
    }
    await choose(tabs[1], "alice");
    for (const tab of tabs) await tab.shows("#peer-state", "online");
  });
});
