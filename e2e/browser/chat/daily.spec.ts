// One page, with SDK clients as the other users.

import { readFile } from "node:fs/promises";
import type { Client } from "../../../node/clients/typescript/src/index.ts";
import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { holdFrames } from "../support/hold.ts";
import type { Tab } from "../support/tab.ts";
import {
  actOn,
  addressOf,
  choose,
  confirmInDetails,
  createRoom,
  LOGIN,
  message,
  numbered,
  openDetails,
  pick,
  press,
  receives,
  register,
  reload,
  say,
  startNew,
  submit,
  toggle,
  users,
  wave,
} from "./steps.ts";

test.use({ clusterOptions: { attachments: true, config: "[rooms]\ninvitations_need_consent = true\n" } });

type LogIn = (name: string, prepare: undefined, options: { sync: true }) => Promise<Client>;

async function peer(logIn: LogIn, name: string, nickName = name): Promise<Client> {
  const client = await logIn(name, undefined, { sync: true });
  await client.updateProfile({ nickName });
  return client;
}

/** Has the client create a room and invite the page's user, who accepts. */
async function invite(owner: Client, tab: Tab, topic: string): Promise<{ room: string; me: string }> {
  const [room, me] = [await owner.createRoom(topic), await addressOf(tab)];
  await owner.addMember(room, me);
  await press(tab, `Accept ${topic}`);
  await tab.shows("#conversations .name", topic);
  return { room, me };
}

const newest = async (client: Client, room: string) => (await client.historyPage({ room }, { limit: 1 })).messages[0];
/** The page lowers its count before the server has the position. */
const hasRead = (client: Client, room: string, account: string, mid: number) =>
  expect.poll(async () => (await client.receipts({ room })).get(account) ?? 0).toBeGreaterThanOrEqual(mid);
const unread = async (tab: Tab) => Number.parseInt((await tab.at(".badge").textContent()) ?? "", 10);

test("a room opens at its first unread message, and search, quotes and pins reach older ones", async ({
  open,
  logIn,
}) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), peer(logIn, "bob")]);
  const { room, me } = await invite(bob, alice, "the team");
  const sent = await Promise.all(numbered(80).map((text) => bob.send({ room }, text)));
  await bob.send({ room }, { text: "**看这里** @alice", mentions: [me], replyTo: sent[0].mid });
  await alice.shows(".badge", "81");
  await alice.shows(".at", "@");

  await choose(alice, "the team");
  await expect(message(alice, "message 1.").locator(".divider")).toBeInViewport();
  await expect.poll(() => unread(alice)).toBeLessThan(81);
  await hasRead(bob, room, me, sent[0].mid);
  const readMid = (await bob.receipts({ room })).get(me);
  const lastRead = sent.findIndex(({ mid }) => mid === readMid);
  await expect(message(alice, `message ${lastRead + 1}.`).locator(".bubble")).toBeInViewport({ ratio: 1 });
  await expect(message(alice, `message ${lastRead + 3}.`)).not.toBeInViewport();
  await alice.click(".newer", "new");
  await expect(alice.at(".badge, .at")).toHaveCount(0);

  await bob.pinMessage({ room }, sent[1].mid);
  await alice.shows("#pins", "message 2.");
  await reload(alice);
  await alice.shows(".mentioned .text strong", "看这里");
  await alice.shows(".mention", "@alice");
  await alice.shows(".reply .quote", "bob message 1.");
  await expect(message(alice, "message 2.")).toHaveCount(0);
  await alice.click("#latest-pin", "message 2.");
  await expect(message(alice, "message 2.").locator(".bubble")).toBeFocused();

  await alice.at("#filter").fill("这里");
  await press(alice, "Search in messages");
  await alice.click(".choices button", "这里");
  await expect(message(alice, "看这里").locator(".bubble")).toBeFocused();
});

test("a reply grows, a broken one is marked, and the composer completes mentions", async ({ open, logIn }) => {
  const [[alice], bot, other] = await Promise.all([
    users(open, ["alice"]),
    peer(logIn, "bot"),
    peer(logIn, "other", "Bot"),
  ]);
  const { room } = await invite(bot, alice, "the team");
  await choose(alice, "the team");
  // Joins are shown once the page knows the members.
  await alice.at("textarea").fill("@");
  await alice.shows("#suggestions li", "bot");
  const writer = await bot.startMessage({ room });
  await writer.write("Let me ");
  await alice.shows("[data-state=growing] .text", "Let me");
  await writer.write("think");
  await alice.shows("[data-state=growing] .text", "Let me think");
  await writer.finish();
  await expect(alice.at(".messages > li")).toHaveAttribute("data-state", "sent");

  await other.joinByLink((await bot.createLink(room, 60)).token);
  await alice.shows(".membership", `Bot #${other.account.slice(0, 6)} joined`);
  await other.updateProfile({ nickName: "李雷" });
  await alice.shows(".membership", "李雷 joined");
  await alice.enter("textarea", "hi @李");
  await expect(alice.at("textarea")).toHaveValue("hi @李雷 ");
  // Safari reports the Enter that confirms a composition like this.
  await alice.at("textarea").dispatchEvent("keydown", { key: "Enter", keyCode: 229 });
  await alice.enter(null, "你好");
  await expect.poll(() => newest(bot, room)).toMatchObject({ text: "hi @李雷 你好", mentions: [other.account] });

  await (await other.startMessage({ room })).write("I was about to");
  await receives(alice, "I was about to");
  other.close();
  await expect(message(alice, "I was about to").locator(".meta")).toContainText("incomplete");
});

/** Returns a JPEG of 64 by 48 pixels whose Exif turns it upright, and has a GPS latitude. */
async function photo(tab: Tab): Promise<Buffer> {
  const jpeg = await tab.page.screenshot({ type: "jpeg", clip: { x: 0, y: 0, width: 64, height: 48 } });
  const tags = ["011200030000000100060000", "882500040000000100000026"];
  const gps = "0001 00010002000000024e000000 00000000";
  const exif = Buffer.from(
    `457869660000 4d4d002a00000008 0002 ${tags.join("")} 00000000 ${gps}`.replaceAll(" ", ""),
    "hex",
  );
  return Buffer.concat([jpeg.subarray(0, 2), Buffer.from([0xff, 0xe1, 0, exif.length + 2]), exif, jpeg.subarray(2)]);
}

/** Returns whether the page has left the paste to the browser. */
const paste = (tab: Tab, text: string) =>
  tab.at("textarea").evaluate((field, text) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", text);
    clipboardData.items.add(new File(["cells"], "image.png", { type: "image/png" }));
    return field.dispatchEvent(new ClipboardEvent("paste", { clipboardData, cancelable: true }));
  }, text);

/** Returns whether the page has left the drop to the browser. */
const drop = (tab: Tab, selector: string) =>
  tab.at(selector).evaluate((target) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File(["milk"], "list.txt"));
    const fire = (type: string) =>
      target.dispatchEvent(new DragEvent(type, { dataTransfer, bubbles: true, cancelable: true }));
    return fire("dragover") || fire("drop");
  });

test("a file is previewed first, a photo loses its location, and text is pasted as text", async ({ open, logIn }) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), peer(logIn, "bob")]);
  const { room } = await invite(bob, alice, "the team");
  expect(await drop(alice, "#lists")).toBe(false);
  await choose(alice, "the team");
  for (const target of ["#peer", "#lists", ".scroller"]) {
    expect(await drop(alice, target)).toBe(false);
    await expect(alice.at("dialog[open] .previews")).toContainText("list.txt");
    await pick(alice, "Cancel");
  }
  expect(await paste(alice, "1\t2")).toBe(true);
  expect(await paste(alice, "")).toBe(false);
  await alice.shows(".previews", "image.png");
  await pick(alice, "Cancel");

  const file = { name: `${"照".repeat(90)}.jpg`, mimeType: "image/jpeg", buffer: await photo(alice) };
  await alice.at(".composer [type=file]").setInputFiles(file);
  await expect(alice.at(".previews img")).toHaveJSProperty("naturalWidth", 48);
  await submit(alice, "where I live");
  await expect(message(alice, "where I live").locator("img")).toHaveJSProperty("naturalWidth", 48);
  await alice.shows("[data-state=sent] .text", "where I live");
  const { messages } = await bob.historyPage({ room });
  expect(messages).toMatchObject([{ text: "where I live", attachment: { mediaType: "image/jpeg" } }]);
  expect(Buffer.from(await bob.download({ room }, messages[0].mid)).includes("Exif")).toBe(false);
});

test("audio plays, and is forwarded; a chat is hidden, found again and cleared", async ({ open, logIn }) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), peer(logIn, "bob")]);
  const to = { account: await addressOf(alice) };
  await bob.addFriend(to.account);
  await press(alice, "Accept bob");
  await choose(alice, "bob");
  await bob.send(to, { attachment: await bob.upload(to, wave(), { name: "hum.wav", mediaType: "audio/wav" }) });
  await alice.shows(".download", "hum.wav");
  const release = await holdFrames(alice);
  await press(alice, "Play hum.wav");
  await alice.at("textarea").fill("typed meanwhile");
  await release();
  await expect(alice.at("audio")).toHaveJSProperty("duration", 1);
  await expect(alice.at("textarea")).toBeFocused();
  await actOn(alice, "hum.wav", "Pin");
  await alice.shows("#pins", "hum.wav");
  await actOn(alice, "hum.wav", "Forward", "Notes to self");
  await alice.shows("#toast", "Forwarded to Notes to self.");

  await openDetails(alice);
  await press(alice, "Hide chat");
  await expect(alice.at("#conversations .name")).toHaveText(["Notes to self"]);
  await startNew(alice, "Hidden chats");
  await pick(alice, "bob");
  await say(alice, "back again");
  await alice.shows("#conversations .preview", "back again");
  await confirmInDetails(alice, "Clear history");
  await expect(alice.at(".messages > li")).toHaveCount(0);
  await press(alice, "Close details");
  await alice.hides("#pins");
  expect((await bob.historyPage(to)).messages).toHaveLength(2);

  await choose(alice, "Notes to self");
  await alice.shows(".forwarded", "Forwarded");
  const download = alice.page.waitForEvent("download");
  await alice.click(".download", "hum.wav");
  expect(await readFile(await (await download).path())).toEqual(wave());
});

test("a hidden chat is blocked and unblocked", async ({ open, logIn }) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), peer(logIn, "bob")]);
  await bob.addFriend(await addressOf(alice));
  await press(alice, "Accept bob");
  await choose(alice, "bob");
  await confirmInDetails(alice, "Block");
  await alice.shows("#actions button", "Unblock");
  const release = await holdFrames(alice);
  await press(alice, "Hide chat");
  await choose(alice, "Notes to self");
  await release();
  await alice.shows("#toast", "The chat is hidden");
  await alice.shows("#peer", "Notes to self");
  await expect(alice.at("#conversations .name")).toHaveText(["Notes to self"]);
  await reload(alice);
  await startNew(alice, "Hidden chats");
  await pick(alice, "bob");
  await press(alice, "Unblock");
  await alice.shows(".restriction", "Only friends can message each other.");
  await confirmInDetails(alice, "Block");
  await alice.shows("#actions button", "Unblock");
});

test("an owner invites, shares and revokes a link, removes a reaction and announces", async ({ open, logIn }) => {
  const [[alice, carol], bob] = await Promise.all([users(open, ["alice", "carol"]), peer(logIn, "bob")]);
  const room = await createRoom(alice, "news");
  await press(alice, "Add a member");
  await submit(alice, "carol");
  await alice.shows("#toast", "Invitation sent.");
  await carol.shows("#requests .preview", "alice invites you");
  await alice.shows("#invitees li", "Invited by alice");
  await press(alice, "Withdraw carol");
  await expect(carol.at("#requests > *")).toHaveCount(0);
  await press(alice, "Add a member");
  await submit(alice, "carol");
  await press(carol, "Decline news");
  await expect(carol.at("#requests > *")).toHaveCount(0);
  await expect(alice.at("#invitees > *")).toHaveCount(0);

  await press(alice, "Create an invitation link");
  await pick(alice, "Create");
  const link = await alice.page.getByRole("textbox", { name: "Invitation link" }).inputValue();
  await pick(alice, "Close");
  await carol.goto(link);
  await pick(carol, "Join");
  await carol.shows("#peer", "news");
  await bob.joinByLink(decodeURIComponent(link.split("#link=")[1]));
  await press(alice, "Revoke all invitation links");
  await alice.shows("#toast", "The links no longer work.");
  await carol.goto(link);
  await carol.shows("dialog .error", "The invitation has expired or was withdrawn.");
  await pick(carol, "Close");

  await press(alice, "Name and picture");
  await alice
    .at("dialog [type=file]")
    .setInputFiles({ name: "a.jpg", mimeType: "image/jpeg", buffer: await photo(alice) });
  await pick(alice, "Save");
  await choose(carol, "news");
  await expect(carol.at("#peer-avatar img")).toHaveJSProperty("naturalWidth", 96);
  await press(alice, "Close details");
  await say(alice, "welcome");
  await receives(carol, "welcome");
  await bob.react({ room }, (await newest(bob, room)).mid, "buy my coins");
  // A leave is shown only for a member that the page knows.
  await carol.at("textarea").fill("@");
  await carol.shows("#suggestions li", "bob");
  await carol.at("textarea").clear();
  await bob.leaveRoom(room);
  await carol.shows(".membership", "bob is no longer a member");
  for (const tab of [alice, carol]) await tab.shows(".reactions", "buy my coins");
  await actOn(alice, "welcome", "Remove a reaction", "bob: buy my coins");
  for (const tab of [alice, carol]) await expect(tab.at(".reactions button")).toHaveCount(0);
  await toggle(alice, "Only managers can write");
  await carol.shows(".restriction", "Only the owner and managers can write here.");

  await press(alice, "Account and settings");
  await pick(alice, "Name and picture");
  await alice
    .at("dialog [type=file]")
    .setInputFiles({ name: "a.jpg", mimeType: "image/jpeg", buffer: await photo(alice) });
  await alice.page.getByLabel("Display name").fill("Alice A.");
  await pick(alice, "Save");
  await carol.shows(".author", "Alice A.");
  await expect(carol.at(".row .avatar img")).toHaveJSProperty("naturalWidth", 96);
});

const setHidden = (tab: Tab, value: boolean) =>
  tab.page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, value);

/** Runs in the page. The headless shell can neither display a notification nor play a sound, so both are recorded. */
function recordAlerts() {
  const alerts = { shown: [] as Recorded[], sounds: 0 };
  class Recorded {
    text: string;
    onclick?: () => void;
    constructor(title: string, { body }: NotificationOptions) {
      this.text = `${title}: ${body}`;
      alerts.shown.push(this);
    }
    close() {
      this.text = "closed";
    }
  }
  Object.assign(Recorded, { permission: "granted", requestPermission: async () => "granted" });
  Object.assign(window, { Notification: Recorded });
  const { start } = AudioScheduledSourceNode.prototype;
  AudioScheduledSourceNode.prototype.start = function () {
    alerts.sounds++;
    start.call(this);
  };
  // Each sound ends the pause that follows it.
  const now = performance.now.bind(performance);
  performance.now = () => now() + alerts.sounds * 2000;
  return alerts;
}

test("without Web Push, a hidden page notifies of messages that are not muted", async ({ open, logIn }) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), peer(logIn, "bob")]);
  const { room, me } = await invite(bob, alice, "the team");
  const alerts = await alice.page.evaluateHandle(recordAlerts);
  const shown = () => alerts.evaluate(({ shown }) => shown.map(({ text }) => text));
  await press(alice, "Account and settings");
  for (const name of ["Notifications", "Sound"]) await alice.page.getByRole("switch", { name }).click();
  await pick(alice, "Close");
  await bob.addFriend(me);
  await press(alice, "Accept bob");
  await alice.shows("#conversations .name", "bob");
  await choose(alice, "the team");
  await bob.send({ room }, "while she looks");
  await receives(alice, "while she looks");
  await toggle(alice, "Mute notifications");
  await alice.page.getByRole("img", { name: "Muted" }).waitFor();

  await setHidden(alice, true);
  await bob.send({ room }, "muted");
  const { mid } = await bob.send({ room }, { text: "look", mentions: [me] });
  await expect.poll(shown).toEqual(["bob · the team: look"]);
  await bob.revoke({ room }, mid);
  await bob.send({ account: me }, "lunch?");
  await expect.poll(shown).toEqual(["closed", "bob: lunch?"]);
  // The switch has played the first one.
  expect(await alerts.evaluate(({ sounds }) => sounds)).toBe(3);
  await alerts.evaluate(({ shown }) => shown[1].onclick?.());
  await alice.shows("#peer", "bob");
});

test("over 100 unread messages, and those that arrive in a hidden tab, stay unread until seen", async ({
  open,
  logIn,
}) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), peer(logIn, "bob")]);
  const { room, me } = await invite(bob, alice, "the team");
  await Promise.all(numbered(130).map((text) => bob.send({ room }, text)));
  await alice.shows("#conversations .preview", "message 130.");
  await alice.shows(".badge", "99+");
  await choose(alice, "the team");
  await expect(message(alice, "message 1.").locator(".divider")).toBeInViewport();
  await expect(async () => {
    await alice.at(".scroller").evaluate((scroller) => scroller.scrollBy(0, 2000));
    expect(await alice.at(".badge").count()).toBe(0);
  }).toPass({ intervals: [100], timeout: 150_000 });
  await expect(alice.at(".text")).toHaveText(numbered(130));

  await setHidden(alice, true);
  const later = await Promise.all(numbered(40).map((text) => bob.send({ room }, `later ${text}`)));
  await alice.shows(".badge", "40");
  await setHidden(alice, false);
  await expect(message(alice, "later message 1.").locator(".divider")).toBeInViewport();
  await expect.poll(() => unread(alice)).toBeLessThan(40);
  await hasRead(bob, room, me, later[0].mid);
  expect((await bob.receipts({ room })).get(me)).toBeLessThan(later[20].mid);
});

test("after a long absence, the page skips the backlog and opens at the first unread message", async ({
  open,
  logIn,
}) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), peer(logIn, "bob")]);
  const { room } = await invite(bob, alice, "the team");
  await alice.page.goto("about:blank");
  await Promise.all(numbered(300).map((text) => bob.send({ room }, text)));
  let received = "";
  alice.page.on("websocket", (socket) =>
    socket.on("framereceived", ({ payload }) => {
      received += payload;
    }),
  );
  await alice.goto("chat");
  await alice.shows(".badge", "99+");
  await expect.poll(() => received).toContain("message 299.");
  expect(received).not.toContain("message 150.");
  await choose(alice, "the team");
  await expect(message(alice, "message 1.").locator(".divider")).toBeInViewport();
});

test("a Chinese browser gets Chinese, and on a touch screen Enter starts a second line", async ({ open }) => {
  const english = await open(LOGIN);
  await register(english, "alice");
  expect(english.requests.filter((url) => /\/(zh|demo)-/.test(url))).toEqual([]);

  const phone = { locale: "zh-CN", viewport: { width: 390, height: 844 }, isMobile: true, hasTouch: true };
  const tab = await open(LOGIN, phone);
  await expect(tab.at("html")).toHaveAttribute("lang", "zh-Hans");
  await tab.page.getByLabel("用户名").fill("李雷");
  await tab.page.getByLabel("密码", { exact: true }).fill("secret");
  await press(tab, "注册");
  await choose(tab, "我的笔记");
  await tab.enter("textarea", "Today");
  await tab.page.keyboard.insertText("第二行");
  await press(tab, "发送");
  await expect(tab.at(".text")).toHaveJSProperty("textContent", "Today\n第二行");
  expect(await tab.accessibilityViolations()).toEqual([]);
});
