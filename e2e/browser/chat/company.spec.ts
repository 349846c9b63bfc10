// What the page offers and shows under a company's settings. The node's tests cover the rules themselves.

import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import {
  actOn,
  choose,
  createRoom,
  message,
  openDetails,
  pick,
  press,
  reload,
  say,
  setStatus,
  users,
} from "./steps.ts";

const config = `
  [directory]
  enabled = true
  presence = true
  [accounts]
  allow_non_friend_messages = true
  erase_others_messages = false
  self_deletion = false
`;
test.use({ clusterOptions: { config } });

async function cannotDelete(tab: Tab, text: string): Promise<void> {
  await message(tab, text).locator(".more").click();
  const menu = tab.at("dialog[open]");
  await expect(menu.getByRole("button", { name: "Report" })).toBeVisible();
  await expect(menu.getByRole("button", { name: "Delete" })).toHaveCount(0);
  await tab.page.keyboard.press("Escape");
}

test("the page omits the erasures that the server forbids", async ({ open, logIn }) => {
  const [alice] = await users(open, ["alice"]);
  const bob = await logIn("bob");
  await bob.updateProfile({ nickName: "Bob" });
  await bob.send({ account: (await bob.findAccount("alice")) ?? "" }, { text: "direct" });
  await choose(alice, "Bob");
  await cannotDelete(alice, "direct");
  await say(alice, "my own");
  await expect(message(alice, "my own").locator(".receipt")).toHaveAttribute("title", /Sent|Read/);
  await actOn(alice, "my own", "Delete", "Delete");
  await expect(alice.at(".messages .text")).toHaveText(["direct"]);

  const room = await bob.createRoom("Plans");
  const founder = (await bob.findAccount("alice")) ?? "";
  await bob.addMember(room, founder);
  await bob.send({ room }, { text: "in the room" });
  await bob.updateRoom(room, { founder });
  await choose(alice, "Plans");
  await openDetails(alice);
  await alice.click("#actions button", "Leave room…");
  await alice.shows("#toast", "Make another member the owner first.");
  await press(alice, "Close details");
  await cannotDelete(alice, "in the room");

  await createRoom(alice, "Empty");
  await alice.click("#actions button", "Leave room…");
  await alice.shows("#toast", "Only an administrator can delete it.");
  await press(alice, "Close details");

  await press(alice, "Account and settings");
  await expect(alice.at("#log-out")).toBeVisible();
  await alice.hides("#delete-account");
});

test("New chat omits what the server's settings make useless", async ({ open }) => {
  const [alice] = await users(open, ["alice"]);
  async function offers(...labels: string[]): Promise<void> {
    await expect(alice.at("#find")).toBeVisible();
    await press(alice, "New chat");
    await expect(alice.at(".menu .options button")).toHaveText(["Find people and rooms", ...labels]);
  }
  await offers(
    "Create a room",
    "Hidden chats",
    "Invite a private contact",
    "Accept a private invitation",
    "Live drawing",
  );
  await alice.page.route("**/chat/about", async (route) => {
    const about = await (await route.fetch()).json();
    await route.fulfill({ json: { ...about, privateContacts: false, virtualRooms: false, assignedReach: true } });
  });
  await reload(alice);
  await offers("Hidden chats");
});

test("a colleague who becomes unlisted goes offline in an open chat", async ({ open }) => {
  const [alice, bob] = await users(open);
  await setStatus(bob, "at lunch");
  await press(alice, "Find people and rooms");
  await alice.click(".results button", "bob");
  await pick(alice, "Send a message");
  await alice.shows("#peer-state", "at lunch");
  await openDetails(alice);
  await alice.shows("#actions button", "Encrypt this chat");
  await press(alice, "Close details");

  await press(bob, "Account and settings");
  await bob.at("#listed").uncheck();
  await expect(alice.at("#peer-state")).toHaveText("offline");
});
