// A message for a person stays marked until that person has seen it.

import { memoryStore, record, test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import {
  actOn,
  addressOf,
  choose,
  hasReceipt,
  LOGIN,
  logIn as logInTab,
  message,
  numbered,
  openDetails,
  pick,
  press,
  say,
  toggle,
  users,
} from "./steps.ts";

const config =
  "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n[accounts]\nallow_non_friend_messages = true\n";
test.use({ clusterOptions: { config } });

/** The server counts 100 unread messages. */
const LATER_MESSAGES = process.env.TIM_TEST_FULL ? 10_000 : 120;

async function look(tab: Tab, name: string): Promise<void> {
  for (const width of [390, 1280]) {
    await tab.page.setViewportSize({ width, height: 720 });
    await tab.review(`${name}-${width}`);
  }
}

const isShown = (tab: Tab, text: string) => expect(message(tab, text).locator(".bubble")).toBeInViewport();

test("a mention outlasts later messages, on a new device too, and a chat is marked as unread", async ({
  open,
  logIn,
}) => {
  const [[laptop], bob] = await Promise.all([users(open, ["alice"]), logIn("bob")]);
  await bob.updateProfile({ nickName: "Bob" });
  const [room, me] = [await bob.createRoom("the team"), await addressOf(laptop)];
  await bob.addMember(room, me);
  await choose(laptop, "the team");
  await toggle(laptop, "Mute notifications");
  await choose(laptop, "Notes to self");
  await Promise.all(numbered(20).map((text) => bob.send({ room }, `early ${text}`)));
  await bob.send({ room }, { text: "@alice, please sign", mentions: [me] });
  let newest = 0;
  for (const text of numbered(LATER_MESSAGES)) newest = (await bob.send({ room }, text)).mid;

  const phone = await open(LOGIN);
  await logInTab(phone, "alice");
  for (const tab of [laptop, phone]) {
    await tab.shows("#conversations .preview", `message ${LATER_MESSAGES}.`);
    await tab.shows(".badge", "99+");
    await tab.shows(".at", "@");
    await expect(tab.page).toHaveTitle(/^\(1\)/);
  }
  await press(laptop, "Mentions");
  await laptop.shows(".choices button", /the teamNew.*Bob: @alice, please sign/);
  await look(laptop, "mentions");
  await phone.at(".at").click();
  await isShown(phone, "please sign");
  for (const tab of [laptop, phone]) await expect(tab.at(".at")).toHaveCount(0);
  await expect(laptop.at(".choices .badge")).toHaveCount(0);
  await laptop.click(".choices button", "please sign");
  await isShown(laptop, "please sign");
  await laptop.at(".newer").click();
  await expect(laptop.at(".badge")).toHaveCount(0);
  await expect.poll(async () => (await bob.receipts({ room })).get(me)).toBe(newest);

  // The phone still has the room open.
  const receipts = await bob.receipts({ room });
  await openDetails(laptop);
  await press(laptop, "Mark as unread");
  for (const tab of [laptop, phone]) await tab.shows(".badge", /^ ?unread$/);
  await laptop.hides("#conversation");
  await look(laptop, "marked");
  expect(await bob.receipts({ room })).toEqual(receipts);
  await laptop.page.keyboard.press("Alt+Shift+ArrowUp");
  await laptop.shows("#peer", "the team");
  for (const tab of [laptop, phone]) await expect(tab.at(".badge")).toHaveCount(0);
  await laptop.page.keyboard.press("Alt+ArrowDown");
  await laptop.shows("#peer", "Notes to self");
});

test("a mention stays until it has been in view, and a link waits for the connection", async ({ open, logIn }) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), logIn("bob")]);
  const [room, me] = [await bob.createRoom("the team"), await addressOf(alice)];
  await bob.addMember(room, me);
  const mention = (text: string) => bob.send({ room }, { text, mentions: [me] });
  const talk = () => Promise.all(numbered(30).map((text) => bob.send({ room }, text)));
  await mention("the older one");
  await talk();
  await mention("the newer one");
  await alice.shows("#conversations .preview", "the newer one");
  await press(alice, "Mentions");
  await alice.click(".choices button", "the newer one");
  await isShown(alice, "the newer one");
  await say(alice, "done");
  await hasReceipt(alice, "done", "Sent");
  await alice.shows(".to-mention", "Mentions: 1");
  await expect(alice.at(".at")).toHaveAttribute("aria-label", "Mentions: 1");
  await press(alice, "Mentions: 1");
  await isShown(alice, "the older one");
  await expect(alice.at(".at")).toHaveCount(0);

  await choose(alice, "Notes to self");
  alice.expectedProblems.push(/net::ERR_INTERNET_DISCONNECTED/);
  await alice.page.context().setOffline(true);
  await alice.shows("#connection", "Reconnecting");
  await mention("dismissed unseen");
  await talk();
  const { mid } = await bob.send({ room }, "the linked one");
  await alice.page.evaluate((hash) => location.assign(hash), `#room=${room}&mid=${mid}`);
  await alice.shows("#toast", "The message appears once you are online.");
  expect(alice.page.url()).toContain(`&mid=${mid}`);
  await alice.page.context().setOffline(false);
  await expect(message(alice, "the linked one").locator(".bubble")).toBeFocused();
  expect(alice.page.url()).not.toContain("&mid=");

  await openDetails(alice);
  await press(alice, "Mark as read");
  await expect(alice.at(".at, .badge")).toHaveCount(0);
  await expect.poll(async () => (await bob.receipts({ room })).get(me)).toBe(mid);
});

test("an edit mentions a member, and the writer learns what reaches nobody", async ({ open, logIn }) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), logIn("bob", undefined, { sync: true })]);
  await bob.updateProfile({ nickName: "Bob" });
  const [room, me] = [await bob.createRoom("the team"), await addressOf(alice)];
  await bob.addMember(room, me);
  const old = await bob.send({ room }, "the agenda");
  await Promise.all(numbered(40).map((text) => bob.send({ room }, text)));
  // A room that is opened before its messages arrive follows them to the end.
  await alice.shows(".badge", "41");
  await choose(alice, "the team");
  await alice.click(".newer", "new");
  await alice.at("textarea").fill("@");
  await alice.shows("#suggestions", "Bob");
  await say(alice, "@here and @zoe, see `@code` or a@b.example");
  await alice.shows("#toast", "Nobody is notified by @here, @zoe. Edit");
  await actOn(alice, "@here", "Edit");
  await say(alice, "@bob, see this");
  await alice.shows(".mine .mention", "@bob");
  await expect.poll(() => bob.conversations[0]?.unseenMentions).toHaveLength(1);
  expect((await bob.mentions()).messages).toMatchObject([{ text: "@bob, see this", addedMentions: [bob.account] }]);

  // Reading later messages does not clear a mention that is out of sight.
  await bob.edit({ room }, old.mid, { text: "the agenda, @alice", addedMentions: [me] });
  await alice.shows(".to-mention", "Mentions: 1");
  const later = await bob.send({ room }, "later");
  await isShown(alice, "later");
  await alice.shows(".badge", "1");
  await look(alice, "edited");
  await alice.shows(".at", "@");
  await press(alice, "Mentions: 1");
  await isShown(alice, "the agenda");
  await alice.shows(".mentioned .mention", "@alice");
  await expect(alice.at(".at")).toHaveCount(0);
  await expect.poll(async () => (await bob.receipts({ room })).get(me)).toBe(later.mid);

  const regretted = await bob.send({ room }, "regretted");
  await expect(alice.at("#announcements")).toContainText("regretted");
  await bob.revoke({ room }, regretted.mid);
  await expect(alice.at("#announcements")).not.toContainText("regretted");
  await alice.page.getByRole("button", { name: "Mentions", exact: true }).click();
  await alice.shows(".choices button", "the agenda");
  await bob.removeMember(room, me);
  await expect(alice.at(".choices button")).toHaveCount(0);
});

test("a message's link works for both sides, and offers a non-member to join", async ({ open, logIn }) => {
  const [[alice, carol], bob] = await Promise.all([users(open, ["alice", "carol"]), logIn("bob")]);
  await bob.updateProfile({ nickName: "Bob" });
  await alice.page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  async function copy(text: string): Promise<string> {
    await alice.page.evaluate(() => navigator.clipboard.writeText(""));
    await actOn(alice, text, "Copy link");
    const read = () => alice.page.evaluate(() => navigator.clipboard.readText());
    await expect.poll(read).toContain("&mid=");
    return read();
  }
  const room = await bob.createRoom("Book club", { open: true });
  await bob.addMember(room, await addressOf(alice));
  await bob.send({ room }, "chapter one");
  await choose(alice, "Book club");
  await carol.goto(await copy("chapter one"));
  await carol.shows("dialog", "This link leads to the room “Book club”.");
  await expect(carol.at("body")).not.toContainText("command");
  await look(carol, "join");
  await pick(carol, "Join");
  await expect(message(carol, "chapter one").locator(".bubble")).toBeFocused();

  await carol.goto(`chat#account=${await addressOf(alice)}`);
  await say(carol, "between us");
  await choose(alice, "carol");
  const link = await copy("between us");
  await choose(carol, "Book club");
  await carol.goto(link);
  await carol.shows("#peer", "alice");
  await expect(message(carol, "between us").locator(".bubble")).toBeFocused();
  await carol.goto(link.replace(await addressOf(carol), bob.account));
  await carol.shows("#toast", "a chat between other people");
});

test("an edit's mention is listed and decrypted in an encrypted room", async ({ logIn }) => {
  const [alice, bob] = await Promise.all(
    ["alice", "bob"].map((name) =>
      logIn(name, undefined, { sync: true, device: { id: name }, encryption: memoryStore() }),
    ),
  );
  for (const { encryption } of [alice, bob]) await encryption.create(await encryption.generateRecoveryKey(), "test");
  const room = await alice.createRoom("secret");
  await alice.encryption.enable({ room });
  await alice.addMember(room, bob.account);
  const edits = record(bob, "edited");
  const { mid } = await alice.send({ room }, "first");
  await alice.send({ room }, "second");
  const added = { text: "first, for Bob", addedMentions: [bob.account] };
  await alice.edit({ room }, mid, added);
  await expect.poll(() => edits).toMatchObject([added]);
  await expect.poll(() => bob.conversations[0]?.unseenMentions).toMatchObject([{ mid }]);
  expect(await bob.mentions({ conversation: { room } })).toMatchObject({
    messages: [{ ...added, encrypted: {} }],
    next: undefined,
  });
  await alice.edit({ room }, mid, "first, for nobody");
  await expect.poll(() => bob.conversations[0].unseenMentions).toBeUndefined();
});
