import { expect, test } from "../support/fixtures.ts";
import { choose, friends, LOGIN, requestFriend, say, users } from "./steps.ts";

test("users are found by name", async ({ open, cluster }) => {
  const [alice, bob] = await users(open, ["alice", "bob 哈"]);
  const names = await alice.page.evaluateHandle((url) => import(url), "./chat/names.js");
  for (const name of ["alice", "bob 哈", "", "a much longer name than anybody has, with spaces"]) {
    expect(await names.evaluate(({ addressOf }, name) => addressOf(name), name)).toBe(await cluster.accountId(name));
  }
  await requestFriend(alice, "bob 哈");
  await bob.shows("#contacts .about", "asks to be your friend");
  await bob.click("#contacts button", "Accept");
  await alice.shows("#contacts .about", "online");
  await alice.shows("#contacts .name", "bob 哈");
  // A short name that happens to have the check byte of an address is still a name.
  expect(await cluster.isAccountId("bob")).toBe(true);
  const found = await names.evaluate(({ finder, addressOf }) => finder("alice", addressOf("alice"))("bob"));
  expect(found).toBe(await cluster.accountId("bob"));
  await requestFriend(alice, "nobody");
  await alice.shows("#announcements", "There is no account with this name or address. (4106");
});

test.describe("with a custom salt", () => {
  test.use({ clusterOptions: { config: '[accounts]\nsalt = "another"\n' } });

  test("the page asks for addresses instead of names", async ({ open }) => {
    const [alice] = await friends(open);
    await alice.shows(".whom", "Address of somebody");
    expect((await alice.at(".whom").allTextContents()).join()).not.toContain("Name");
  });
});

test("friend requests that cross make a friendship", async ({ open }) => {
  const tab = await open(LOGIN);
  tab.expectsWebSocket = false;
  // The page's model runs on a fake session, which fixes the order of events.
  const outcome = await tab.page.evaluate(async (directory) => {
    const { Chat } = await import(`${directory}/chat.js`);
    const { Command } = await import(`${directory}/wire.js`);
    let lastSent: unknown[] = [];
    const send = (command: number, { rtype }: { rtype?: number } = {}) => {
      lastSent = [command, rtype];
      return true;
    };
    const session = Object.assign(new EventTarget(), { me: "alice", send });
    const emit = (type: string, detail: object) => session.dispatchEvent(new CustomEvent(type, { detail }));
    const chat = new Chat(session);
    emit("state", { state: "online" });
    chat.befriend("bob");
    emit("frame", { command: Command.MESSAGE, value: { msType: 2, odType: 4, bnType: 4, fromTid: { node: "bob" } } });
    const response = lastSent;
    emit("frame", { command: Command.NODES, value: { ntype: 1, nodelist: ["bob"] } });
    return [...response, chat.contacts.get("bob").relation];
  }, "./chat");
  expect(outcome).toEqual([41, 1, "friend"]);
});

test("a request can be declined or accepted, and a typo keeps the form's text", async ({ open }) => {
  const [alice, bob] = await users(open);
  await alice.at("#address").fill("bbo");
  await alice.enter("#add-text", "it is me");
  await alice.shows("#announcements", "There is no account with this name");
  await expect(alice.at("#address")).toHaveValue("bbo");
  await expect(alice.at("#add-text")).toHaveValue("it is me");

  await alice.enter("#address", "bob");
  await bob.shows("#contacts .about", "asks to be your friend: it is me");
  await expect(bob.page).toHaveTitle(/^\(1\)/);
  await choose(alice, "bob");
  await say(alice, "too early");
  await alice.shows("#messages [data-state=refused] .meta", "bob has not accepted your request yet");
  await bob.click("#contacts button", "Decline");
  await expect(bob.at("#contacts > *")).toHaveCount(0);
  await alice.shows("#announcements", "bob has declined your request");

  await alice.enter("#address", "bob");
  await bob.at("#contacts .actions button").first().press("Enter");
  await bob.shows("#contacts .about", "online");
  await expect(bob.at(".choose")).toBeFocused();
});

test("an invitation link is copied by its owner and followed by others", async ({ open }) => {
  const [alice, bob] = await users(open);
  await bob.click("#my-invitation", "this link");
  await bob.shows("#announcements", "link");
  expect(await bob.page.evaluate(() => location.hash)).toBe("");
  const link = await bob.at("#my-invitation").evaluate(({ href }: HTMLAnchorElement) => href);
  await alice.page.evaluate((link) => location.assign(link), link);
  await alice.shows("#announcements", "You can ask them to be friends now");
  await expect(alice.at("#address")).toHaveValue(await bob.text("#my-address"));
  await alice.click("#add-form button", "Ask to be friends");
  await bob.shows("#contacts .about", "asks to be your friend");
});
