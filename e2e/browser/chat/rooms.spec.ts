import { expect, type Open, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { choose, LOGIN, openStream, push, receives, revisit, say, users, watch } from "./steps.ts";

/** Returns two users. The first has a private room open, and the second has entered its ID. */
async function usersAndRoom(open: Open): Promise<Tab[]> {
  const [alice, bob] = await users(open);
  for (const tab of [alice, bob]) await tab.click("#rooms summary", "Rooms");
  await alice.at("#topic").fill("the team");
  await alice.click(".choice", "Private");
  await alice.click("#room-new-form button", "Make the room");
  await choose(alice, "the team");
  await alice.shows("#peer", "the team");
  await bob.at("#room-id").fill(await alice.text("#room-address"));
  return [alice, bob];
}

async function leave(tab: Tab): Promise<void> {
  await tab.click("#room-leave", "Leave the room");
  await tab.shows("#announcements", "You have left the room.");
}

test("users join a room, chat and leave", async ({ open }) => {
  const [alice, bob] = await usersAndRoom(open);
  await bob.at("#room-text").fill("it is bob");
  await bob.click("#room-join-form button", "Join");
  await alice.shows("#room-applicants span", "bob asks to join: it is bob");
  await alice.click("#room-applicants button", "Let in");
  await choose(bob, "the team");
  for (const tab of [alice, bob]) {
    for (const name of ["alice", "bob"]) await tab.shows("#room-members li", name);
  }
  await say(bob, "hello, everybody");
  await receives(alice, "hello, everybody");
  await alice.shows("#messages .theirs .meta", "bob");
  await say(alice, "a word too much");
  await receives(bob, "a word too much");
  await alice.click("#messages .mine button", "Take back");
  await receives(bob, "This message was taken back.");

  await revisit(alice, "alice");
  await choose(alice, "the team");
  await receives(alice, "hello, everybody");
  await leave(bob);
  await bob.hides("#conversation");
  await expect(alice.at("#room-members > *")).toHaveCount(1);
});

test("a join request survives a reload, and a founder hands over or ends the room", async ({ open }) => {
  const [alice, bob] = await usersAndRoom(open);
  await revisit(alice, "alice");
  await bob.click("#room-join-form button", "Join");
  await alice.shows("#contacts .unread", "1 asking to join");
  expect(await alice.page.title()).toMatch(/^\(1\)/);
  await revisit(alice, "alice");
  await alice.shows("#contacts .unread", "1 asking to join");
  await choose(alice, "the team");
  await alice.click("#room-applicants button", "Let in");
  await alice.shows("#room-members li", "bob");
  await expect(alice.at("#contacts .unread")).toBeEmpty();

  await alice.shows("#room-founder", "Hand it over");
  await alice.hides("#room-leave");
  await alice.hides("#room-end");
  await alice.click("#room-members button", "Hand over");
  await alice.click("dialog button", "Hand it over");
  await leave(alice);
  await choose(bob, "the team");
  await bob.click("#room-end", "End the room");
  await bob.click("dialog button", "End it");
  await bob.shows("#announcements", "The room has ended.");
  await bob.hides("#conversation");
});

test("a poll for members that crosses the end of the room shows no error", async ({ open }) => {
  const tab = await open(LOGIN);
  tab.expectsWebSocket = false;
  // The page's model runs on a fake session, which fixes the order of events.
  const notices = await tab.page.evaluate(async (directory) => {
    const { Chat } = await import(`${directory}/chat.js`);
    const { Command, Business } = await import(`${directory}/wire.js`);
    const session = Object.assign(new EventTarget(), { me: "alice", send: () => true });
    const emit = (type: string, detail: object) => session.dispatchEvent(new CustomEvent(type, { detail }));
    const ack = (value: object) =>
      emit("frame", { command: Command.ACK, value: { timType: Command.BUSINESS, ...value } });
    const chat = new Chat(session);
    const texts: string[] = [];
    chat.addEventListener("notice", ({ detail }: CustomEvent) => texts.push(detail.text));
    emit("state", { state: "online" });
    chat.rooms.look("room");
    ack({ ok: true, t: Business.END_ROOM, n: "room" });
    ack({ ok: false, t: Business.MEMBERS, error: { code: 4106 } });
    return texts;
  }, "./chat");
  expect(notices).toEqual(["The room has ended."]);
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

  await watcher.at("#room").fill("nonsense");
  await watcher.click("#stream-subscribe button", "Watch");
  await watcher.shows("#stream-state", "This is not the id of a stream. (4104");
});
