import { expect, test } from "../support/fixtures.ts";
import {
  choose,
  friends,
  isStored,
  logIn,
  logOut,
  numbered,
  openStream,
  push,
  receives,
  register,
  requestFriend,
  revisit,
  say,
  setStatus,
  watch,
} from "./steps.ts";

for (const tls of [false, true]) {
  test.describe(tls ? "with TLS" : "without TLS", () => {
    test.use({ clusterOptions: { tls } });

    test("two users meet, chat, revoke, burn and part", async ({ open, cluster }) => {
      expect(cluster.url.startsWith("https:")).toBe(tls);
      const [alice, bob] = await friends(open);
      await say(alice, "hello bob 哈");
      await receives(bob, "hello bob 哈");
      await bob.shows("#announcements", "alice: hello bob 哈");
      await isStored(alice);
      await say(bob, "hello alice");
      await receives(alice, "hello alice");

      await alice.click("#messages .mine button", "Take back");
      for (const tab of [alice, bob]) {
        await tab.shows("#messages li", "This message was taken back");
        await expect(tab.at("#messages")).not.toContainText("hello bob");
      }
      await alice.click("#messages .theirs button", "Burn");
      await alice.shows("dialog", "nobody can bring it back");
      await bob.shows("#messages .mine .text", "hello alice");
      await alice.click("dialog button", "Burn it");
      for (const tab of [alice, bob]) await tab.shows("#messages li", "This message was burnt after reading");

      await setStatus(bob, "at the sea");
      await alice.shows("#contacts .about", "online: at the sea");
      await logOut(bob);
      await alice.shows("#contacts .about", "offline");
      await say(alice, "while you were away");
      await isStored(alice);
      await expect(bob.at("#name")).toHaveValue("bob");
      await logIn(bob, "bob");
      await bob.shows("#contacts .unread", "1 new");
      await choose(bob, "alice");
      await receives(bob, "while you were away");

      await bob.click("#remove", "Remove");
      await expect(bob.at("#contacts > *")).toHaveCount(0);
      await say(alice, "still there?");
      await alice.shows("#messages [data-state=refused] .meta", "you are not in this room. (4105");
    });
  });
}

test("long messages arrive and are in the history", async ({ open }) => {
  const [alice, bob] = await friends(open);
  for (const length of [200, 5_000, 70_000]) {
    const text = `${length} ${"x".repeat(length)}`;
    await say(alice, text);
    await receives(bob, text);
  }
  await revisit(bob, "bob");
  await choose(bob, "alice");
  await receives(bob, "5000 x");
});

test("history comes in pages, and a block ends a friendship", async ({ open, cluster }) => {
  const [alice, bob] = await friends(open);
  for (const text of numbered(25)) await say(alice, text);
  await receives(bob, "message 25.");
  await expect(alice.at("#messages [data-state=stored]")).toHaveCount(25);

  await revisit(bob, "bob");
  await choose(bob, "alice");
  await receives(bob, "message 25.");
  await expect(bob.at("#messages > *")).toHaveCount(20);
  // A reconnect requests the newest page, which does not tell how many are before it.
  await cluster.kill();
  await bob.shows("#connection", "Reconnecting");
  await cluster.start();
  await bob.shows("#connection", "Online");
  await bob.shows("#contacts .about", "online");
  await bob.click("#older", "Older");
  await expect(bob.at("#messages .text")).toHaveText(numbered(25));

  await bob.click("#block", "Block");
  await bob.shows("#contacts .about", "blocked");
  await say(alice, "let me in");
  await alice.shows("#messages [data-state=refused] .meta", "(4105");
  await bob.click("#contacts button", "Unblock");
  await expect(bob.at("#contacts > *")).toHaveCount(0);
  // A refused request leaves no contact behind.
  await requestFriend(bob, await bob.text("#my-address"));
  await bob.shows("#announcements", "your own address cannot be added either. (4105");
  expect(await bob.at("#contacts > *").count()).toBe(0);
});

test("names, statuses, messages and streams never become markup", async ({ open }) => {
  const hostile = `<img src=x onerror="document.title='owned'"><script>document.title='owned'</script>`;
  const [mallory, bob] = await friends(open, ["<b onclick=1>mallory</b>", "bob"]);
  await say(mallory, hostile);
  await receives(bob, hostile);
  await setStatus(mallory, hostile);
  await bob.shows("#contacts .about", hostile);
  await watch(bob, await openStream(mallory));
  await push(mallory, bob, hostile);
  for (const tab of [mallory, bob]) {
    expect(await tab.at("img, b, body script").count()).toBe(0);
    expect(await tab.page.title()).not.toBe("owned");
    tab.verify();
  }
  // The browser itself refuses text that is inserted as markup.
  bob.expectedProblems.push(/TrustedHTML|TrustedTypesSink/);
  await expect(bob.page.evaluate("document.body.innerHTML = '<i></i>'")).rejects.toThrow("TrustedHTML");
});

test.describe("behind nginx", () => {
  test.use({ clusterOptions: { prefix: "/im/" } });

  test("the page stays under a path prefix", async ({ open, cluster }) => {
    expect(cluster.url).toMatch(/\/im\/$/);
    await register(await open("chat/#login"), "alice");
  });
});
