import { readFile } from "node:fs/promises";
import { expect, test } from "../support/fixtures.ts";
import { holdFrames } from "../support/hold.ts";
import { expectErased, storedIn } from "../support/stores.ts";
import type { Tab } from "../support/tab.ts";
import {
  actOn,
  addressOf,
  choose,
  confirmInDetails,
  download,
  hasReceipt,
  LOGIN,
  logIn,
  message,
  openDetails,
  pick,
  press,
  receives,
  register,
  reload,
  say,
  startNew,
  submit,
  users,
} from "./steps.ts";

test.use({ clusterOptions: { config: "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n" } });

/** Sets encryption up in the open dialog, and returns the recovery key. */
async function setUp(tab: Tab): Promise<string> {
  const key = await tab.text(".recovery");
  await tab.page.getByLabel("I have saved it").check();
  await pick(tab, "Set up");
  await expect(tab.at(".recovery")).toHaveCount(0);
  return key;
}

/** Names the guest in the open form, and returns the invitation. */
async function invite(tab: Tab, name: string): Promise<string> {
  await tab.page.getByLabel("Name, which only you see").fill(name);
  await pick(tab, "Create");
  const invitation = await tab.page.getByRole("textbox", { name: "Private invitation" }).inputValue();
  await pick(tab, "Close");
  await tab.shows("#peer", name);
  return invitation;
}

async function inviteFirst(tab: Tab, name: string): Promise<{ key: string; invitation: string }> {
  await startNew(tab, "Invite a private contact");
  return { key: await setUp(tab), invitation: await invite(tab, name) };
}

/** Opens the form for a first invitation. */
async function startAccepting(tab: Tab): Promise<void> {
  await startNew(tab, "Accept a private invitation");
  await setUp(tab);
  await tab.shows("dialog h2", "Accept a private invitation");
}

/** Collects the frames that the page sends from now on, as one text per new WebSocket. */
function recordFrames(tab: Tab): string[] {
  const sockets: string[] = [];
  tab.page.on("websocket", (socket) => {
    const index = sockets.push("") - 1;
    socket.on("framesent", ({ payload }) => {
      sockets[index] += payload.toString();
    });
  });
  return sockets;
}

test("private contacts invite, chat, edit, revoke and block, and their logins never name each other", async ({
  open,
}) => {
  const [alice, bob] = [await open(LOGIN), await open(LOGIN)];
  const sockets = recordFrames(alice);
  await Promise.all([register(alice, "alice"), register(bob, "bob")]);
  expect(alice.requests.filter((url) => /private|mailbox|e2ee/.test(url))).toEqual([]);
  const name = "<b>Bob</b>";
  const { invitation } = await inviteFirst(alice, name);
  await alice.shows(".restriction", "You can write once your invitation is accepted.");

  await bob.page.evaluate((text) => location.assign(`#private=${encodeURIComponent(text)}`), invitation);
  await setUp(bob);
  await bob.page.getByLabel("Name, which only you see").fill("Alice");
  await pick(bob, "Accept");
  await say(bob, "<img src=x> helo");
  await receives(alice, "<img src=x> helo");
  await alice.shows("#conversations li:has(.tag) .name", name);
  await actOn(bob, "helo", "Edit");
  const release = await holdFrames(bob);
  await say(bob, "hello");
  await bob.page.keyboard.insertText("typed meanwhile");
  await release();
  await receives(alice, "hello");
  await actOn(alice, "hello", "Reply");
  await say(alice, "a secret");
  await receives(bob, "a secret");
  await expect(bob.at("textarea")).toHaveValue("typed meanwhile");
  await expect(message(bob, "a secret").locator(".quote")).toContainText("hello");
  await actOn(bob, "a secret", "Reply");
  await bob.at("#filter").focus();
  await actOn(alice, "a secret", "Delete", "Delete");
  await receives(bob, "This message was deleted.");
  await bob.hides(".composer .context");
  await expect(bob.at("#filter")).toBeFocused();

  const contact = decodeURIComponent(new URL(alice.page.url()).hash).split("|")[1];
  await confirmInDetails(alice, "Block");
  await expect(alice.at("#conversations .name")).toHaveText(["Notes to self"]);
  // The chat closes once the block is complete.
  await alice.hides("#conversation");
  await say(bob, "still there?");
  await bob.shows("#peer-state", "no longer receives your messages");

  const [anonymous, ...others] = sockets.filter((frames) => frames.includes('"mailboxInfo"'));
  expect([anonymous.includes('"put"'), others]).toEqual([true, []]);
  for (const secret of ["alice", await addressOf(alice), "tim.device"]) expect(anonymous).not.toContain(secret);
  for (const secret of [await addressOf(bob), contact, "Bob<", "a secret"])
    expect(sockets.join()).not.toContain(secret);
});

test("a damaged, own, used, withdrawn or expired invitation shows its cause", async ({ open }) => {
  const [alice, bob, carol] = await users(open, ["alice", "bob", "carol"]);
  const { invitation } = await inviteFirst(alice, "Bob");
  await startNew(alice, "Invite a private contact");
  const withdrawn = await invite(alice, "Nobody");
  await confirmInDetails(alice, "Withdraw the invitation");
  await expect(alice.at("#conversations .tag")).toHaveCount(1);
  await startNew(alice, "Invite a private contact");
  const expiring = await invite(alice, "Later");
  await startNew(alice, "Accept a private invitation");
  await alice.shows("dialog h2", "Accept a private invitation");
  await submit(alice, invitation, "Me");
  await alice.shows("dialog .error", "This is your own invitation.");

  await startAccepting(bob);
  await submit(bob, invitation.replace(/.{60}/g, "$& "), "Alice");
  await bob.shows("#peer", "Alice");
  await startAccepting(carol);
  for (const [text, cause] of [
    [invitation.slice(0, -9), "is damaged or incomplete"],
    [invitation, "has already been used"],
    [withdrawn, "was withdrawn"],
  ]) {
    await submit(carol, text, "Alice");
    await carol.shows("dialog .error", cause);
  }
  await carol.page.clock.setFixedTime(Date.now() + 8 * 86_400_000);
  await submit(carol, expiring, "Alice");
  await carol.shows("dialog .error", "This invitation has expired.");
  await expect(carol.at("#conversations .tag")).toHaveCount(0);
});

test("deleting the account deletes its mailboxes, and erases the browser's stores", async ({ open }) => {
  const [alice, bob] = await users(open);
  const { invitation } = await inviteFirst(alice, "Bob");
  await startAccepting(bob);
  await submit(bob, invitation, "Alice");
  await bob.shows("#peer", "Alice");
  await press(alice, "Account and settings");
  await pick(alice, "Delete account…");
  await alice.shows("dialog p", "Private contacts keep your messages");
  await alice.enter("dialog [type=password]", "secret");
  await alice.shows("#toast", "Your account was deleted.");
  await expectErased(alice.page);
  await say(bob, "still there?");
  await bob.shows("#peer-state", "no longer receives your messages");
});

/** Gives a browser that stays logged in a private chat, a stored message and a draft, beside its keys. */
async function fillStores(tab: Tab): Promise<void> {
  await startNew(tab, "Invite a private contact");
  await invite(tab, "Unforgettable");
  await choose(tab, "Notes to self");
  await say(tab, "a note");
  await hasReceipt(tab, "a note", /Sent|Read/);
  await tab.at("#conversation textarea").fill("a draft");
  const stored = async () => JSON.stringify(await storedIn(tab.page));
  for (const part of ["Unforgettable", "tim.history.v2:alice", "tim.encrypted.alice", "tim.login"])
    await expect.poll(stored).toContain(part);
}

/** Removes `lost` while its page is closed, from a browser without keys. It then keeps nothing. */
async function removeWithoutKeys(lost: Tab, other: Tab, key: string): Promise<void> {
  await fillStores(lost);
  await lost.page.goto("about:blank");

  await press(other, "Account and settings");
  await pick(other, "Delete keys here");
  await pick(other, "Delete keys");
  await other.shows("#encryption-state", "needs your recovery key");
  await other.click("#devices button", "Remove");
  await other.shows("dialog p", "Your recovery key replaces the keys");
  await other.review("remove-without-keys");
  await submit(other, key);
  await other.shows("dialog h2", "Change your password");
  await other.review("new-password");
  await pick(other, "Cancel");
  // A device that still had the keys would be listed.
  await expect(other.at("#devices li")).toHaveText([/This device · has keys/]);

  await lost.goto("chat");
  await lost.shows("#login .error", "This device was removed");
  await expectErased(lost.page);
}

test("a second device exports and catches up, a message written offline arrives once, and a removal erases it", async ({
  open,
  cluster,
}) => {
  const [alice, bob] = await users(open);
  const { key, invitation } = await inviteFirst(alice, "Bob");
  await startAccepting(bob);
  await submit(bob, invitation, "Alice");
  await say(bob, "first");
  await receives(alice, "first");
  await say(alice, "second");
  await receives(bob, "second");

  const second = await open(LOGIN);
  await second.page.getByLabel("Stay logged in").check();
  await logIn(second, "alice");
  await press(second, "Account and settings");
  await second.shows("#encryption-state", "needs your recovery key");
  await pick(second, "Delete account…");
  await second.shows("dialog p", "Enter your recovery key in the settings first");
  await second.review("delete-without-keys");
  await pick(second, "Cancel");
  await pick(second, "Export my data");
  const lines = (await readFile(await download(second, () => submit(second, key)), "utf8")).trim().split("\n");
  expect(lines.map((line) => JSON.parse(line)).filter(({ type }) => type.startsWith("private"))).toMatchObject([
    { type: "privateContact", name: "Bob", account: await addressOf(bob) },
    { type: "privateMessage", text: "second", own: true },
    { type: "privateMessage", text: "first" },
  ]);
  await second.shows("#settings-state", /The file is not encrypted\.$/);
  await expect(second.at("dialog[open]")).toHaveCount(1);
  await pick(second, "Close");
  await choose(second, "Bob");
  await say(second, "third");
  await alice.shows(".mine .text", "third");
  await actOn(bob, "third", "👍");
  for (const tab of [alice, second]) await tab.shows(".reactions", "👍 1");

  await cluster.kill();
  await bob.shows("#connection", "Reconnecting");
  await say(bob, "fourth");
  await hasReceipt(bob, "fourth", "Waiting to send");
  await choose(alice, "Notes to self");
  await cluster.start();
  await hasReceipt(bob, "fourth", "Sent");
  await receives(second, "fourth");
  await alice.shows("#conversations .preview", "fourth");
  await expect(alice.at(".badge")).toHaveCount(0);
  await reload(second);
  await expect(second.at(".messages .text")).toHaveText(["first", "second", "third", "fourth"]);

  await choose(alice, "Bob");
  await confirmInDetails(alice, "Block");
  await second.shows(".restriction", "This private contact does not exist any more.");
  await expect(second.at(".messages > li")).toHaveCount(0);
  await removeWithoutKeys(second, alice, key);
  for (const tab of [alice, bob, second]) tab.expectedProblems.push(/net::ERR_CONNECTION_REFUSED/);
});

test.describe("on two clusters", () => {
  test.use({ clusterOptions: { federation: true } });

  test("private contacts reach each other's cluster, on a phone and in Chinese", async ({ open, cluster }) => {
    const [home, abroad] = [cluster.url, cluster.peerUrl ?? ""];
    const alice = await open(LOGIN, { viewport: { width: 1280, height: 720 } });
    const bob = await open(LOGIN, { base: abroad, viewport: { width: 390, height: 720 } });
    alice.expectedUrls.push(abroad.replace("http", "ws"));
    bob.expectedUrls.push(home.replace("http", "ws"));
    await Promise.all([register(alice, "alice"), register(bob, "bob")]);
    const { invitation } = await inviteFirst(alice, "Bob");
    await startAccepting(bob);
    await bob.review("accept");
    await submit(bob, invitation, "Alice");
    await bob.shows("dialog p", `This contact uses ${new URL(home).host}.`);
    expect(bob.requests.join()).not.toContain(new URL(home).host);
    await pick(bob, "Connect");
    await say(bob, "from the other cluster");
    await receives(alice, "from the other cluster");
    await say(alice, "and back");
    await receives(bob, "and back");
    await bob.review("chat");
    await press(bob, "Back to chats");
    await expect(bob.at(".badge")).toHaveCount(0);
    await say(alice, "unread");
    await bob.shows(".badge", "1 unread");
    await bob.review("list");
    await openDetails(alice);
    await alice.shows("#details-id", await addressOf(bob));
    await alice.review("details");

    await bob.page.addInitScript(() => Object.defineProperty(navigator, "languages", { value: ["zh-CN"] }));
    await bob.page.reload();
    await bob.shows("#conversations .tag", "私密");
    await press(bob, "发起聊天");
    await pick(bob, "邀请私密联系人");
    await bob.shows("dialog h2", "邀请私密联系人");
    await submit(bob, "李雷");
    await bob.shows("dialog h2", "私密邀请");
    await bob.review("invitation");
  });
});
