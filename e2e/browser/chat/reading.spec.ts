import { expect, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { choose, friends, isStored, numbered, receives, requestFriend, revisit, say } from "./steps.ts";

/** Returns the text of the message at the top edge of the list. */
const firstInView = (tab: Tab) =>
  tab.at("#messages").evaluate((list) => {
    const first = [...list.querySelectorAll("li")].find((item) => item.offsetTop + item.offsetHeight > list.scrollTop);
    return first?.querySelector(".text")?.textContent;
  });

const isInView = (tab: Tab, hasText: string) =>
  tab
    .at("#messages li")
    .filter({ hasText })
    .evaluate((item) => {
      const [inner, outer] = [item, item.parentElement as Element].map((each) => each.getBoundingClientRect());
      return inner.top >= outer.top && inner.bottom <= outer.bottom;
    });

const scrollToTop = (tab: Tab) => tab.at("#messages").evaluate((list) => list.scrollTo(0, 0));

test("an unread message stays unread on the next visit", async ({ open }) => {
  const [alice, bob] = await friends(open);
  await revisit(bob, "bob");
  await bob.shows("#contacts .about", "online");
  await say(alice, "read me");
  await bob.shows("#contacts .unread", "1 new");
  await revisit(bob, "bob");
  await bob.shows("#contacts .unread", "1 new");
  expect(await bob.page.evaluate(() => JSON.stringify(localStorage))).not.toContain("read me");
  await choose(bob, "alice");
  await receives(bob, "read me");
  await expect(bob.at("#contacts .unread")).toBeEmpty();
});

test("the scroll position is kept while reading, and a button leads to new messages", async ({ open }) => {
  const [alice, bob] = await friends(open);
  for (const text of numbered(30)) await say(alice, text);
  await receives(bob, "message 30.");
  await revisit(bob, "bob");
  await choose(bob, "alice");
  await expect(bob.at("#messages > *")).toHaveCount(20);
  await scrollToTop(bob);
  await bob.click("#older", "Older messages");
  await expect(bob.at("#messages > *")).toHaveCount(30);
  expect(await firstInView(bob)).toBe("message 11.");

  await say(alice, "are you there?");
  await bob.shows("#newer", "New messages");
  expect(await firstInView(bob)).toBe("message 11.");
  await bob.click("#newer", "New messages");
  await expect.poll(() => isInView(bob, "are you there?")).toBe(true);
  await bob.hides("#newer");

  // A user's own message scrolls into view with its outcome, and keeps its place in the list.
  await scrollToTop(bob);
  await say(bob, "yes");
  await isStored(bob);
  expect(await isInView(bob, "yes")).toBe(true);
  await alice.click("#block", "Block");
  await alice.shows("#contacts .about", "blocked");
  await say(bob, "why?");
  await bob.shows("#messages [data-state=refused] .meta", "refused: ");
  expect(await isInView(bob, "why?")).toBe(true);
  await alice.click("#contacts button", "Unblock");
  await requestFriend(alice, await bob.text("#my-address"));
  await bob.click("#contacts button", "Accept");
  await alice.shows("#contacts .about", "online");
  await choose(alice, "bob");
  await say(alice, "it was a mistake");
  await receives(bob, "it was a mistake");
  expect((await bob.at("#messages .text").allTextContents()).slice(-2)).toEqual(["why?", "it was a mistake"]);
});

test.describe("on a phone", () => {
  test.use({ viewport: { width: 360, height: 740 }, deviceScaleFactor: 2, isMobile: true });

  test("notices and the connection state stay in view while writing", async ({ open, cluster }) => {
    const [alice, bob] = await friends(open);
    await alice.at("#write-form").evaluate((form) => form.scrollIntoView({ block: "end" }));
    const isPinned = (selector: string) =>
      alice.at(selector).evaluate((each) => {
        const { top, bottom } = each.getBoundingClientRect();
        return innerWidth === 360 && scrollY > 100 && top >= 0 && bottom <= innerHeight;
      });
    await say(bob, "hello");
    await alice.shows("#announcements", "bob: hello");
    expect(await isPinned("#announcements")).toBe(true);
    await cluster.kill();
    await alice.shows("#connection", "Reconnecting");
    expect(await isPinned("#connection")).toBe(true);
  });
});
