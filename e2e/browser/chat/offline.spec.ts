import { expect, test } from "../support/fixtures.ts";
import { holdDatabase, holdFrames } from "../support/hold.ts";
import { fillLocalStorage } from "../support/stores.ts";
import {
  actOn,
  choose,
  friends,
  hasReceipt,
  histories,
  isInstalled,
  logOut,
  receives,
  reload,
  say,
  users,
} from "./steps.ts";

test("without a server, a reload shows the chats, and sends what was queued once it is back", async ({
  open,
  cluster,
}) => {
  const [alice, bob] = await friends(open);
  await alice.page.evaluate(() => sessionStorage.setItem("test.installs", "yes"));
  await reload(alice);
  await isInstalled(alice);
  await say(bob, "see you at **noon**");
  await receives(alice, "see you at noon");
  // Bob's page loads its Markdown parser from the node, which must still run.
  await bob.shows(".mine .text strong", "noon");
  await say(alice, "wrong chat");
  await hasReceipt(alice, "wrong chat", "Read");
  await cluster.kill();
  alice.expectedProblems.push(/Failed to load resource: net::ERR_/);
  await alice.shows("#connection", "Reconnecting");
  await actOn(alice, "wrong chat", "Edit");
  await say(alice, "fine");
  await alice.shows("#conversations .preview", "You: fine");
  await say(alice, "before the reload");
  await hasReceipt(alice, "before the reload", "Sending");
  // The Up key does not pass over an unsent message.
  await alice.at("textarea").press("ArrowUp");
  await expect(alice.at("textarea")).toHaveValue("");
  alice.page.on("dialog", (dialog) => dialog.accept());

  await alice.goto("chat");
  await choose(alice, "bob");
  await alice.shows(".theirs .text strong", "noon");
  await say(alice, "after the reload");
  const texts = ["see you at noon", "fine", "before the reload", "after the reload"];
  await expect(alice.at(".text")).toHaveText(texts);
  await alice.shows("#connection", "Reconnecting");
  await alice.saveScreenshot("offline");
  await cluster.start();
  await expect(bob.at(".text")).toHaveText(texts);
  await alice.shows("#peer-state", "online");
  await expect(alice.at("#toast")).toBeEmpty();

  expect(await histories(alice)).toEqual(["tim.history.v2:alice"]);
  await logOut(alice);
  await expect.poll(() => histories(alice)).toEqual([]);
});

test("a full IndexedDB stops no message, and keeps no outdated history", async ({ open }) => {
  const [alice] = await users(open, ["alice"]);
  await choose(alice, "Notes to self");
  await alice.page.evaluate(() => {
    IDBObjectStore.prototype.put = () => {
      throw new DOMException("full", "QuotaExceededError");
    };
  });
  await say(alice, "no room");
  await hasReceipt(alice, "no room", "Sent");
  await expect.poll(() => histories(alice)).toEqual([]);
  await reload(alice);
  await expect(alice.at(".text")).toHaveText(["no room"]);
});

test("leaving the page needs a confirmation while a message waits for a slow IndexedDB", async ({ open }) => {
  const [alice] = await users(open, ["alice"]);
  const warns = () => alice.page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
  await choose(alice, "Notes to self");
  const releases = [await holdDatabase(alice, "tim.history.v2:alice"), await holdFrames(alice)];
  await say(alice, "not stored yet");
  await expect(alice.at("textarea")).toHaveValue("");
  expect(await warns()).toBe(true);
  for (const release of releases) await release();
  await hasReceipt(alice, "not stored yet", "Sent");
  await expect.poll(warns).toBe(false);
});

test("with a full localStorage, only the messages that a reload keeps are shown as queued", async ({ open }) => {
  const [alice] = await users(open, ["alice"]);
  await choose(alice, "Notes to self");
  await holdFrames(alice);
  await say(alice, "fits");
  await hasReceipt(alice, "fits", "Sending");
  await fillLocalStorage(alice.page);
  await say(alice, "no room");
  await hasReceipt(alice, "no room", "Not saved");
  await expect(alice.at(".note:not(:empty)")).toHaveText(["Keep this page open: a reload would lose this."]);
  await alice.saveScreenshot("not-saved");

  const other = await open("chat", { sameProfileAs: alice });
  other.expectsWebSocket = false;
  await other.shows("#paused", "open in another tab");
  await other.page.close();
  await alice.page.evaluate(() => localStorage.removeItem("filler"));
  await alice.at("textarea").fill("room again");
  await hasReceipt(alice, "no room", "Sending");
  alice.page.on("dialog", (dialog) => dialog.accept());
  await reload(alice);
  await expect(alice.at("[data-state=sent] .text")).toHaveText(["fits", "no room"]);
});
