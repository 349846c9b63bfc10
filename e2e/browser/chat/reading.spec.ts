import { expect, test } from "../support/fixtures.ts";
import { actOn, choose, friends, hasReceipt, message, numbered, press, receives, reload, say } from "./steps.ts";

test("older history loads on scroll, the position is kept, and a button leads to new messages", async ({ open }) => {
  const [alice, bob] = await friends(open);
  await alice.at(".composer").evaluate((form: HTMLFormElement, texts) => {
    for (const value of texts) {
      Object.assign(form.elements.namedItem("text") ?? {}, { value });
      form.requestSubmit();
    }
  }, numbered(40));
  await receives(bob, "message 40.");
  // The page throttles read positions, and opens at the first message that the server counts as unread.
  await hasReceipt(alice, "message 40.", "Read");
  await reload(bob);
  await expect(bob.at(".messages > *")).toHaveCount(30);
  await expect(message(bob, "message 40.")).toBeInViewport();
  const scrollToTop = () => bob.at(".scroller").evaluate((scroller) => scroller.scrollTo(0, 0));
  await scrollToTop();
  await expect(bob.at(".text")).toHaveText(numbered(40));
  await expect(message(bob, "message 11.")).toBeInViewport();
  await expect(message(bob, "message 5.")).not.toBeInViewport();

  await say(alice, "are you there?");
  await bob.shows(".newer", "1 new");
  await bob.shows(".badge", "1 unread");
  await expect(message(bob, "message 11.")).toBeInViewport();
  await bob.click(".newer", "1 new");
  await expect(message(bob, "are you there?")).toBeInViewport();
  await hasReceipt(alice, "are you there?", "Read");
  await bob.hides(".newer");

  await scrollToTop();
  await bob.shows(".newer", "Latest");

  // Looking at another chat loses neither the position, nor a reply, nor an edit.
  async function lookAway(): Promise<void> {
    await choose(bob, "Notes to self");
    await choose(bob, "alice");
  }
  await actOn(bob, "message 4.", "Reply");
  await bob.at("textarea").fill("yes");
  await bob.at(".scroller").evaluate((scroller) => scroller.scrollTo(0, 130));
  const top = async () => (await message(bob, "message 6.").boundingBox())?.y ?? Number.NaN;
  const before = await top();
  await lookAway();
  await expect.poll(async () => Math.abs((await top()) - before)).toBeLessThanOrEqual(1);
  await bob.at("textarea").press("Enter");
  await expect(message(bob, "yes")).toBeInViewport();
  await expect(message(bob, "yes").locator(".quote")).toContainText("message 4.");

  await bob.at("textarea").fill("a draft");
  await actOn(bob, "yes", "Edit");
  await bob.at("textarea").fill("no");
  await lookAway();
  await bob.at("textarea").press("Enter");
  await expect(alice.at(".theirs .text")).toHaveText(["no"]);
  await expect(bob.at("textarea")).toHaveValue("a draft");
});

test.describe("on a phone", () => {
  test.use({ viewport: { width: 390, height: 844 }, isMobile: true, hasTouch: true });

  test("the conversation fills the screen, and no notice covers its title", async ({ open, cluster }) => {
    const [alice] = await friends(open);
    await alice.hides("#sidebar");
    await cluster.kill();
    await alice.shows("#connection", "Reconnecting");
    const [banner, title, composer] = await Promise.all(
      ["#connection", "#peer", ".dock"].map((each) =>
        alice.at(each).evaluate((it) => it.getBoundingClientRect().toJSON()),
      ),
    );
    expect(banner.bottom).toBeLessThanOrEqual(title.top);
    expect([composer.width, Math.round(composer.bottom)]).toEqual([390, 844]);

    await press(alice, "Back to chats");
    await alice.shows("#conversations .name", "bob");
    await alice.page.goBack();
    await alice.shows("#peer", "bob");
  });
});
