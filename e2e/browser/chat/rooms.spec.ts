import { expect, test } from "../support/fixtures.ts";
import { holdFrames } from "../support/hold.ts";
import type { Tab } from "../support/tab.ts";
import {
  actOn,
  choose,
  confirmInDetails,
  createRoom,
  hasReceipt,
  openDetails,
  openStream,
  pick,
  press,
  push,
  receives,
  reload,
  say,
  startNew,
  submit,
  toggle,
  users,
  watch,
} from "./steps.ts";

async function manageBob(tab: Tab, ...buttons: string[]): Promise<void> {
  await openDetails(tab);
  await press(tab, "Manage bob");
  for (const name of buttons) await pick(tab, name);
}

test("a join request survives a reload, and the owner hands the room over", async ({ open }) => {
  const [alice, bob] = await users(open);
  const room = await createRoom(alice, "the team");
  await startNew(bob, "Join a room");
  await submit(bob, room, "it is bob");
  await alice.shows("#conversations .preview", "1 join request");
  await reload(alice);
  await expect(alice.page).toHaveTitle(/^\(1\)/);
  await openDetails(alice);
  await alice.shows("#applicants li", "it is bob");
  await press(alice, "Accept bob");
  await alice.shows("#members li", "bob");
  await expect(alice.at(".badge")).toHaveCount(0);
  await press(alice, "Close details");

  await choose(bob, "the team");
  await say(bob, "hello, everybody");
  await receives(alice, "hello, everybody");
  await alice.shows(".author", "bob");
  await hasReceipt(bob, "hello, everybody", "Read by alice");

  await manageBob(alice, "Make owner", "Make owner");
  await alice.shows("#members li", /alice.*Manager/);
  await confirmInDetails(alice, "Leave room");
  await alice.shows("#toast", "You have left the room.");
  await alice.hides("#conversation");
  await bob.shows("#peer-state", "1 member");
  await confirmInDetails(bob, "Delete room");
  await bob.shows("#toast", "The room was deleted.");
  await expect(bob.at("#conversations .name")).toHaveText(["Notes to self"]);
});

test("an owner hides history, deletes messages, mutes, closes, renames and bans", async ({ open }) => {
  const [alice, bob] = await users(open);
  await createRoom(alice, "the team");
  await toggle(alice, "Hide history");
  await say(alice, "before bob");
  await hasReceipt(alice, "before bob", "Sent");
  // The room's details add a button, and leave the focus on this one.
  const release = await holdFrames(alice);
  await openDetails(alice);
  await alice.page.getByRole("button", { name: "Add a member" }).focus();
  await release();
  await alice.shows("#actions button", "Delete room");
  await alice.page.keyboard.press("Enter");
  await submit(alice, "bob");
  await choose(bob, "the team");
  await press(alice, "Close details");
  await say(bob, "spam");
  await expect(bob.at("[data-state=sent] .text")).toHaveText(["spam"]);
  await actOn(alice, "spam", "Delete", "Delete");
  await expect(bob.at(".text")).toHaveCount(0);

  await manageBob(alice, "Mute for 1 hour");
  await bob.shows(".restriction", "You are muted until");
  await bob.hides(".composer");
  await manageBob(alice, "Unmute");
  await expect(bob.at(".composer")).toBeVisible();
  await toggle(alice, "Close the room");
  await bob.shows(".restriction", "This room is closed.");
  await toggle(alice, "Close the room");
  await expect(bob.at(".composer")).toBeVisible();

  await openDetails(alice);
  await press(alice, "Name and picture");
  await submit(alice, "the crew");
  await bob.shows("#peer", "the crew");
  await manageBob(alice, "Ban", "Ban");
  await bob.hides("#conversation");
  await press(alice, "Add back bob");
  await bob.shows("#conversations .name", "the crew");
});

test("a stream carries text, and strokes drawn by mouse and by keyboard", async ({ open }) => {
  const [painter, watcher] = await users(open);
  await watch(watcher, await openStream(painter));
  await push(painter, watcher, "look");

  const [source, target] = [painter.at("#stream-canvas"), watcher.at("#stream-canvas")];
  await source.dragTo(source, { sourcePosition: { x: 40, y: 40 }, targetPosition: { x: 120, y: 60 }, steps: 10 });
  // The stroke's pieces arrive before any text that is pushed after them.
  await push(painter, watcher, "painted");
  const paintedPixels = await target.evaluate((canvas: HTMLCanvasElement) => {
    const image = canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height);
    return image?.data.filter((value, index) => index % 4 === 3 && value > 0).length;
  });
  expect(paintedPixels).toBeGreaterThan(50);
  const strokes = () => target.evaluate((canvas) => Number(canvas.ariaDescription?.split(": ")[1] ?? 0));
  const before = await strokes();
  for (let presses = 0; presses < 3; presses++) await source.press("ArrowRight");
  await expect.poll(strokes).toBeGreaterThan(before);

  await watcher.enter("#stream-watched", "nonsense");
  await watcher.shows("#stream-state", "This is not a stream ID. (4104");
});
