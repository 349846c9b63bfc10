import { readFile, writeFile } from "node:fs/promises";
import type { Cluster } from "../support/cluster.ts";
import { expect, test } from "../support/fixtures.ts";
import { snapshot } from "../support/rewind.ts";
import type { Tab } from "../support/tab.ts";
import { tim } from "../support/terminal.ts";
import {
  actOn,
  addressOf,
  choose,
  download,
  friends,
  hasReceipt,
  LOGIN,
  logIn,
  message,
  openDetails,
  pick,
  press,
  receives,
  say,
  sendFiles,
  startNew,
  submit,
  users,
  wave,
} from "./steps.ts";

const config = "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n";
const loadsModule = (tab: Tab) => tab.requests.some((url) => url.endsWith(".wasm"));

/** Confirms the open dialog with a new recovery key, and returns the key. */
async function saveRecoveryKey(tab: Tab, button = "Set up"): Promise<string> {
  const key = await tab.text(".recovery");
  await tab.page.getByLabel("I have saved it").check();
  await pick(tab, button);
  await expect(tab.at(".recovery")).toHaveCount(0);
  return key;
}

/** Leaves the settings open. */
async function setUp(tab: Tab): Promise<string> {
  await press(tab, "Account and settings");
  await pick(tab, "Set up encryption");
  return saveRecoveryKey(tab);
}

/** Reports bob's message in the open room twice, then bob and the room. */
async function reportsDiscloseOnlyTheChosenText(tab: Tab, account: string, cluster: Cluster): Promise<void> {
  const send = async (reason: string) => {
    await tab.page.getByLabel("Reason").selectOption(reason);
    await pick(tab, "Send report");
    await expect(tab.at("dialog[open]")).toHaveCount(0);
  };
  const isLoaded = () => tab.requests.some((url) => url.includes("report_form"));
  expect(isLoaded()).toBe(false);
  await actOn(tab, "to the room", "Report");
  await send("spam");
  expect(isLoaded()).toBe(true);
  await actOn(tab, "to the room", "Report");
  await tab.page.getByLabel("Include the text").check();
  await tab.page.getByLabel("Comment").fill("<b>rude</b>");
  await tab.review("report");
  await send("harassment");
  await openDetails(tab);
  await press(tab, "Manage bob");
  await pick(tab, "Report");
  await send("violence");
  await press(tab, "Report");
  await send("other");
  await press(tab, "Report");
  await tab.page.getByLabel("Reason").selectOption("spam");
  await pick(tab, "Send report");
  await tab.shows("dialog .error", "too many reports today");
  await pick(tab, "Cancel");
  await press(tab, "Close details");

  const headers = { authorization: `Bearer ${cluster.tokens?.operate}` };
  const { reports } = await (await fetch(`${cluster.adminUrl}api/v1/reports`, { headers })).json();
  expect(reports).toMatchObject([
    { reason: "spam", account, message: { text: null, encrypted: true, verified: false } },
    { reason: "harassment", comment: "<b>rude</b>", message: { text: "to the room", verified: false } },
    { reason: "violence", kind: "account", account, message: null },
    { reason: "other", kind: "room", account: null, message: null },
  ]);
}

test("the page requests persistent storage for its keys, and warns if it is refused", async ({ open }) => {
  const [refused, granted] = await users(open, ["alice", "bob"]);
  // Chromium decides by heuristics, so the test decides in its place.
  const decide = (grants: boolean) => {
    let isPersistent = false;
    navigator.storage.persist = async () => (isPersistent = grants);
    navigator.storage.persisted = async () => isPersistent;
  };
  await refused.page.evaluate(decide, false);
  await granted.page.evaluate(decide, true);
  for (const tab of [refused, granted]) {
    await setUp(tab);
    await tab.shows("#encryption-state", "This device has your keys");
  }
  await expect(refused.at("#toast")).toContainText("may delete your keys");
  await refused.shows("#evictable", "may delete your keys");
  await expect(granted.at("#toast")).not.toContainText("may delete your keys");
  await granted.hides("#evictable");
});

test.describe("on three nodes", () => {
  test.use({ clusterOptions: { nodes: 3, config } });

  test("the page and the terminal chat encrypted, and tim imports the page's export", async ({ open, cluster }) => {
    const [alice] = await users(open, ["alice"]);
    const bob = tim(cluster, 2, "chat", "--as", "bob", "alice", "--encrypt");
    try {
      await alice.click("#requests button", "Accept");
      await bob.shows("Waiting for alice to set up encryption");
      expect(loadsModule(alice)).toBe(false);
      const key = await setUp(alice);
      const fingerprint = await alice.text("#my-fingerprint");
      await pick(alice, "Close");
      await bob.shows("Encrypted with alice");
      await alice.shows("#conversations a", "End-to-end encrypted");
      bob.type("from the terminal");
      await alice.click("#conversations a", "from the terminal");
      await receives(alice, "from the terminal");
      await say(alice, "from the browser");
      await bob.shows("alice: from the browser");
      await expect(alice.at(".meta > [aria-label=Encrypted]")).toHaveCount(2);

      await openDetails(alice);
      await press(alice, "Compare fingerprints");
      bob.type("/verify");
      await bob.shows(`your fingerprint: ${await alice.text(".their-fingerprint")}`);
      await bob.shows(`alice's fingerprint: ${fingerprint}`);
      await alice.review("fingerprints");
      await pick(alice, "They match");
      await press(alice, "Close details");
      await alice.shows("#lock-state", "Verified");
      await bob.finish();

      await press(alice, "Account and settings");
      const path = await download(alice, () => pick(alice, "Export my data"));
      await alice.review("settings");
      const records = (await readFile(path, "utf8")).split(/(?<=\n)/).map((line) => JSON.parse(line));
      expect(records).toMatchObject([
        { type: "header", name: "alice" },
        { type: "profile" },
        { type: "contact", relation: "friend", verified: true, encrypted: true },
        { type: "message", text: "from the browser", encrypted: true },
        { type: "message", text: "from the terminal", encrypted: true },
        { type: "identity", fingerprint },
        { type: "end", records: 6 },
      ]);
      const keyFile = test.info().outputPath("recovery");
      await writeFile(keyFile, key);
      const moved = tim(cluster, 1, "import", "--as", "carol", path, "--recovery-file", keyFile);
      await moved.finish();
      await moved.shows(fingerprint);
    } finally {
      bob.kill();
    }
  });
});

test.describe("between two browsers", () => {
  test.use({
    clusterOptions: { config: `${config}[reports]\nper_account_per_day = 4\n`, attachments: true, admin: true },
  });

  test("a chat stays readable across tabs and devices, and a changed identity stops it", async ({ open }) => {
    const [alice, bob] = await friends(open);
    await say(alice, "plain");
    await openDetails(alice);
    await press(alice, "Encrypt this chat");
    await alice.shows(".recovery", /\w{8}-/);
    await alice.review("recovery-key");
    const saved = await readFile(await download(alice, () => pick(alice, "Download")), "utf8");
    const key = await saveRecoveryKey(alice);
    expect(saved).toBe(`${key}\n`);
    await pick(alice, "Encrypt");
    await alice.shows("#toast", "has not set up encryption");
    await setUp(bob);
    await pick(bob, "Close");
    await press(alice, "Encrypt this chat");
    await pick(alice, "Encrypt");
    await press(alice, "Close details");
    for (const tab of [alice, bob]) await tab.shows("#lock-state", "Encrypted");

    await say(alice, "secret");
    await actOn(bob, "secret", "👍");
    await expect(message(alice, "secret").locator(".reactions")).toHaveText("👍 1");
    const picture = await alice.page.screenshot({ clip: { x: 0, y: 0, width: 64, height: 48 } });
    await sendFiles(alice, [
      { name: "corner.png", mimeType: "image/png", buffer: picture },
      { name: "list.html", mimeType: "text/html", buffer: Buffer.from("milk") },
      { name: "hum.wav", mimeType: "audio/wav", buffer: wave() },
    ]);
    await expect(bob.at(".picture img")).toHaveJSProperty("naturalWidth", 64);
    expect(await readFile(await download(bob, () => bob.click(".download", "list.html")), "utf8")).toBe("milk");
    await press(bob, "Play hum.wav");
    await expect(bob.at("audio")).toHaveJSProperty("duration", 1);
    await bob.review("conversation");
    await actOn(bob, "secret", "Forward", "Notes to self");
    await bob.shows("dialog", "That chat is not encrypted");
    await pick(bob, "Cancel");
    await press(bob, "Search this chat");
    await bob.enter("dialog [type=search]", "SECR");
    await bob.shows(".choices mark", "secr");
    await pick(bob, "Close");

    // A second tab takes the device over with its keys, and so does the first again.
    const second = await open(LOGIN, { sameProfileAs: alice });
    await choose(second, "bob");
    await say(second, "from another tab");
    await receives(bob, "from another tab");
    await press(alice, "Use here");
    await second.shows("#paused", "open in another tab");
    await second.page.close();
    await choose(alice, "bob");
    await alice.shows(".mine .text", "from another tab");

    const phone = await open(LOGIN);
    await logIn(phone, "alice");
    await choose(phone, "bob");
    await phone.shows(".unreadable .text", "Enter the recovery key");
    await phone.hides(".composer");
    await phone.review("new-device");
    await press(phone, "Account and settings");
    await pick(phone, "Export my data");
    await phone.shows("dialog h2", "Export my data");
    await phone.review("export-without-keys");
    await pick(phone, "Export");
    await phone.shows("#settings-state", /cannot read \(5\)\. Private chats are missing/);
    await phone.review("incomplete-export");
    await pick(phone, "Close");
    await press(phone, "Enter recovery key");
    await submit(phone, key.slice(1));
    await phone.shows("dialog .error", "The recovery key is incomplete or mistyped");
    await submit(phone, key);
    await phone.shows(".mine .text", "secret");
    await say(phone, "from the phone");
    await receives(bob, "from the phone");

    await press(alice, "Account and settings");
    await alice.click("#devices button", "Remove");
    await submit(alice, key);
    await phone.shows("#login .error", "This device was removed");
    await alice.shows("dialog h2", "Change your password");
    await pick(alice, "Cancel");
    await pick(alice, "Reset identity");
    await pick(alice, "Continue");
    await saveRecoveryKey(alice, "Reset");
    await pick(alice, "Close");
    await say(alice, "with new keys");
    await bob.shows(".unreadable .text", "identity has changed");
    await bob.shows(".restriction", "The fingerprint of alice has changed.");
    await bob.review("changed-identity");
    await press(bob, "Review");
    await pick(bob, "Accept the change");
    await receives(bob, "with new keys");
    await expect(message(bob, "from the phone").locator(".meta")).toContainText("old key");
    await bob.review("accepted-identity");
  });

  test("an invitation link verifies its sender, an encrypted room is reported, and an account is deleted", async ({
    open,
    cluster,
  }) => {
    const [alice, bob] = await users(open);
    for (const tab of [alice, bob]) await setUp(tab);
    await expect(alice.at("#my-invitation")).toHaveAttribute("href", /&key=\w{40}$/);
    const link = (await alice.at("#my-invitation").getAttribute("href")) ?? "";
    for (const tab of [alice, bob]) await pick(tab, "Close");
    await bob.goto(link.replace(/\w{8}$/, "00000000"));
    await pick(bob, "Send request");
    await bob.shows("dialog .error", "The fingerprint is not the one");
    await pick(bob, "Cancel");
    await bob.goto(link);
    await pick(bob, "Send request");
    await alice.click("#requests button", "Accept");

    await startNew(alice, "Create a room");
    await alice.page.getByLabel("End-to-end encrypted").check();
    await submit(alice, "plans");
    await alice.shows("#lock-state", "Encrypted");
    await openDetails(alice);
    await press(alice, "Add a member");
    await submit(alice, await addressOf(bob));
    // The room is in Bob's list before Alice has admitted his keys.
    await expect(alice.at("dialog[open]")).toHaveCount(0);
    await choose(bob, "plans");
    await say(bob, "to the room");
    await hasReceipt(bob, "to the room", /Sent|Read/);
    await press(alice, "Close details");
    await receives(alice, "to the room");
    await reportsDiscloseOnlyTheChosenText(alice, await addressOf(bob), cluster);
    await openDetails(bob);
    await press(bob, "Manage alice");
    await pick(bob, "Compare fingerprints");
    await bob.shows("dialog", "You have verified alice.");
    await pick(bob, "Cancel");

    await press(bob, "Account and settings");
    await pick(bob, "Delete keys here");
    await pick(bob, "Delete keys");
    await bob.shows("#encryption-state", "This one needs your recovery key.");
    await pick(bob, "Change password");
    await bob.page.getByLabel("Current password").fill("secret");
    await bob.enter("[autocomplete=new-password]", " new ");
    await expect(bob.at("dialog [type=password]")).toHaveCount(0);
    await pick(bob, "Delete account…");
    await bob.enter("dialog [type=password]", "secret");
    await bob.shows("dialog .error", "The password is wrong.");
    await bob.review("delete-account");
    await bob.enter("dialog [type=password]", " new ");
    await bob.shows("#toast", "Your account was deleted.");
    await alice.shows("#peer-state", "1 member");
  });
});

test("after a rewind, open encrypted chats drop the lost messages and show new ones", async ({ open, cluster }) => {
  const [alice, bob] = await friends(open);
  const allShow = async (texts: string[]) => {
    for (const tab of [alice, bob]) await expect(tab.at(".messages > [data-state=sent] .text")).toHaveText(texts);
  };
  for (const tab of [alice, bob]) {
    await setUp(tab);
    await pick(tab, "Close");
  }
  await openDetails(alice);
  await press(alice, "Encrypt this chat");
  await pick(alice, "Encrypt");
  await press(alice, "Close details");
  for (const tab of [alice, bob]) await tab.shows("#lock-state", "Encrypted");
  await say(alice, "kept");
  await allShow(["kept"]);
  const rewind = await snapshot(cluster);

  // Bob's session and its grants begin in the lost interval.
  const lost = ["lost 1", "lost 2", "lost 3", "lost 4"];
  for (const text of lost) await say(bob, text);
  await allShow(["kept", ...lost]);
  await hasReceipt(bob, "lost 4", "Read");
  await actOn(alice, "lost 1", "Pin");
  await bob.shows("#pin-text", "lost 1");
  await actOn(alice, "lost 2", "Reply");
  await alice.at("#conversation textarea").fill("draft");

  await rewind();
  for (const tab of [alice, bob]) await tab.shows("#rewind", "Recent messages may be lost");
  await allShow(["kept"]);
  await alice.hides(".composer .context");
  await expect(alice.at("#conversation textarea")).toHaveValue("draft");
  await say(bob, "new");
  await allShow(["kept", "new"]);
  await alice.at("#conversation textarea").press("Enter");
  await allShow(["kept", "new", "draft"]);
  await hasReceipt(bob, "new", "Read");
  for (const tab of [alice, bob]) await tab.hides("#pins");
  // One outage can cause several events, and each shows the notice again.
  await expect(async () => {
    await press(alice, "Dismiss");
    expect(await alice.at("#rewind").textContent()).toBe("");
  }).toPass();
});
