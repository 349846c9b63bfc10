import { readFile } from "node:fs/promises";
import { expect, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import {
  actOn,
  blankPicture,
  choose,
  confirmInDetails,
  friends,
  friendsByForm,
  hasReceipt,
  logIn,
  logOut,
  message,
  openStream,
  press,
  push,
  receives,
  register,
  reload,
  say,
  sendFiles,
  setStatus,
  toggle,
  watch,
} from "./steps.ts";

test.describe("with TLS", () => {
  test.use({ clusterOptions: { tls: true } });

  test("two users chat, delete messages, go offline and part", async ({ open, cluster }) => {
    expect(cluster.url).toMatch(/^https:/);
    const [alice, bob] = await friendsByForm(open);
    await say(alice, "hello bob 哈");
    await receives(bob, "hello bob 哈");
    await bob.shows("#announcements", "alice: hello bob 哈");
    await say(bob, "hello alice");
    await actOn(alice, "hello bob", "Delete", "Delete");
    await actOn(alice, "hello alice", "Delete", "Delete");
    for (const tab of [alice, bob]) {
      await expect(tab.at(".text")).toHaveCount(0);
      await expect(tab.at("#conversations")).not.toContainText("hello");
    }

    await setStatus(bob, "at the sea");
    await alice.shows("#peer-state", "online · at the sea");
    await logOut(bob);
    await alice.shows("#peer-state", "offline");
    await say(alice, "while you were away");
    await hasReceipt(alice, "while you were away", "Sent");
    await expect(bob.at("#name")).toHaveValue("bob");
    await logIn(bob, "bob");
    await bob.shows(".badge", "1 unread");
    await choose(bob, "alice");
    await receives(bob, "while you were away");

    await confirmInDetails(bob, "Block");
    await bob.shows("#conversations .preview", "Blocked");
    await reload(alice);
    await alice.shows(".restriction", "Only friends can message each other.");
    await press(bob, "Unblock");
    await bob.shows("#actions button", "Add friend");
  });
});

test("replies, edits, reactions, receipts and preferences are live and survive a reload", async ({ open }) => {
  const [alice, bob] = await friends(open);
  // The indicator disappears by itself, so the page records it.
  const typing = await bob.at(".typing").evaluateHandle((line) => ({
    text: new Promise((resolve) =>
      new MutationObserver(() => resolve(line.textContent)).observe(line, { childList: true }),
    ),
  }));
  await alice.at("textarea").fill("lunch at one?");
  expect(await typing.evaluate(({ text }) => text)).toBe("alice is typing…");
  await say(alice, "lunch at one?");
  await actOn(bob, "lunch", "👍");
  await actOn(bob, "lunch", "Reply");
  await say(bob, "gladly");
  await receives(alice, "gladly");
  await actOn(alice, "lunch", "Edit");
  await say(alice, "lunch at two?");
  await alice.shows(".mine .text", "lunch at two?");
  const chip = await alice.at(".reactions button").elementHandle();
  await chip?.click();
  // It stays the same element, so that it keeps the focus.
  await expect.poll(() => chip?.textContent()).toBe("👍 2");
  const long = "x".repeat(70_000);
  await say(alice, long);
  // If it arrived behind the details panel, its end would never be in view, and it would stay unread.
  await hasReceipt(alice, "xxx", "Read");
  await toggle(bob, "Mute notifications");
  await bob.page.getByRole("img", { name: "Muted" }).waitFor();

  async function showsAll(tab: Tab): Promise<void> {
    await press(tab, "Show all");
    await expect(tab.at(".text")).toHaveText(["lunch at two?", "gladly", long]);
    await expect(message(tab, "lunch at two?")).toContainText(/edited.*👍 2/);
    await expect(message(tab, "gladly").locator(".quote")).toContainText("lunch at two?");
    await expect(tab.at(".day").first()).toHaveText(/Today|Yesterday/);
    await hasReceipt(tab, tab === alice ? "lunch" : "gladly", "Read");
  }
  for (const tab of [alice, bob]) await showsAll(tab);
  await reload(alice);
  await showsAll(alice);

  await choose(bob, "Notes to self");
  await say(bob, "buy bread");
  await expect(bob.at("#conversations .name")).toHaveText(["Notes to self", "alice"]);
  await toggle(bob, "Pin to the top");
  await bob.page.getByRole("img", { name: "Pinned" }).waitFor();
  await say(alice, "are you there?");
  await bob.shows(".badge.quiet", "1 unread");
  await reload(bob);
  await bob.shows(".badge.quiet", "1 unread");
  await bob.shows(".mine .text", "buy bread");
  await expect(bob.at("#conversations .name")).toHaveText(["Notes to self", "alice"]);
  await expect(bob.page).toHaveTitle("TimCluster chat");
  await hasReceipt(alice, "are you there?", "Sent");
  await choose(bob, "alice");
  await hasReceipt(alice, "are you there?", "Read");
  await expect(bob.at(".badge")).toHaveCount(0);

  await confirmInDetails(bob, "Remove friend");
  await alice.shows("#peer-state", "not a friend");
});

test.describe("with attachments", () => {
  test.use({ clusterOptions: { attachments: true } });

  test("pictures are shown, other files are downloaded, and an oversized one is refused", async ({ open }) => {
    const [alice, bob] = await friends(open);
    const picture = await alice.page.screenshot({ clip: { x: 0, y: 0, width: 64, height: 48 } });
    const script = Buffer.from('<svg xmlns="http://www.w3.org/2000/svg"><script>alert(1)</script></svg>');
    await sendFiles(alice, [
      { name: "corner.png", mimeType: "image/png", buffer: picture },
      { name: "<b>.svg", mimeType: "image/svg+xml", buffer: script },
      { name: "large.bin", mimeType: "application/octet-stream", buffer: Buffer.alloc(4 * 2 ** 20 + 1) },
    ]);
    await expect(message(alice, "large.bin").locator(".note")).toContainText(/Not sent\..*TIM-P/);
    await expect(bob.at(".picture img")).toHaveJSProperty("naturalWidth", 64);
    await press(bob, "corner.png");
    await expect(bob.at(".viewer img")).toHaveJSProperty("naturalWidth", 64);
    await press(bob, "Close");
    const download = bob.page.waitForEvent("download");
    await bob.click(".download", "<b>.svg");
    expect(await readFile(await (await download).path())).toEqual(script);
    await expect(bob.at(".messages > *")).toHaveCount(2);
    await sendFiles(alice, [{ name: "vast.png", mimeType: "image/png", buffer: blankPicture(8000) }]);
    await bob.shows(".download", "vast.png");
  });
});

test("users' text never becomes markup, and only web addresses become links", async ({ open }) => {
  const hostile = `<img src=x onerror="document.title='owned'"><script>document.title='owned'</script>`;
  const [mallory, bob] = await friendsByForm(open, ["<b onclick=1>mallory</b>", "bob"]);
  await say(mallory, hostile);
  await receives(bob, hostile);
  await say(
    mallory,
    'javascript:alert(1) data:text/html,x http://bank.example@chat.example (http://chat.example/a?b="c).',
  );
  await expect(bob.at(".text a")).toHaveText(["http://chat.example/a?b="]);
  await expect(bob.at(".text a")).toHaveAttribute("href", "http://chat.example/a?b=");
  await expect(bob.at(".text a")).toHaveAttribute("rel", "noopener noreferrer");
  for (const [index, text] of ["`` ".repeat(20_000), "*a* ".repeat(100_000)].entries()) {
    await say(mallory, `${text}end`);
    const shown = bob.at(".text").nth(2 + index);
    await expect(shown).not.toBeEmpty();
    expect(await shown.locator("*").count()).toBeLessThanOrEqual(500);
    await expect(shown).toContainText(/…$/);
    await press(bob, "Show all");
    await expect(shown).toContainText(`${text.slice(-12)}end`);
    await expect(shown.locator(".block").last()).not.toBeInViewport();
  }
  await setStatus(mallory, hostile);
  await bob.shows("#peer-state", hostile);
  await watch(bob, await openStream(mallory));
  await push(mallory, bob, hostile);
  for (const tab of [mallory, bob]) {
    expect(await tab.at("main img:not(#brand > img), b, body script").count()).toBe(0);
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
