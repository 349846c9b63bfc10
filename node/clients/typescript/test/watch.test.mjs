import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryStorage } from "../dist/app/index.js";
import { isOp, on, open, requests, tick, until } from "./fake_app.mjs";

const ROOM = { room: "r" };
const receipts = (mid) => ({ receipts: [{ account: "bob", mid }] });
const watched = (sent) => requests(sent, "watch").map(({ room }) => room);

test("an app that names no conversation sends no watch", async (context) => {
  const { messenger, socket, sent, frame } = await open(context, memoryStorage());
  socket.answer();
  messenger.timeline(ROOM).subscribe(() => {});
  await frame(98, isOp("receipts"));
  assert.deepEqual(watched(sent), []);
});

test("receipts are fetched after each watch of their room, also after a login and a refusal", async (context) => {
  const { messenger, socket, login, sent, respond } = await open(context, memoryStorage());
  const timeline = messenger.timeline(ROOM);
  socket.answer();
  await messenger.online();
  messenger.watch(ROOM);
  timeline.subscribe(() => {});
  await respond("history", { messages: [] });
  await tick();
  assert.deepEqual(requests(sent, "receipts"), []);
  await respond("watch", {});
  await respond("receipts", receipts(1));
  await until(timeline, ({ receipts }) => receipts.bob === 1);

  messenger.watch({ account: "bob" });
  await respond("watch", {}, 1);
  messenger.watch();
  messenger.watch(ROOM);
  await respond("watch", {}, 2);
  await respond("receipts", receipts(2), 1);
  await until(timeline, ({ receipts }) => receipts.bob === 2);
  assert.deepEqual(watched(sent), ["r", undefined, "r"]);

  const again = login();
  socket.drop();
  const next = on((await again)[0]);
  next.socket.answer();
  await next.respond("watch", { error: { code: 4104, info: "request.op: unknown; valid: read" } });
  await next.respond("receipts", receipts(3));
  await until(timeline, ({ receipts }) => receipts.bob === 3);
  assert.deepEqual(watched(next.sent), ["r"]);
  assert.equal(messenger.status.getSnapshot().error, undefined);
});

test("a refusal other than an unknown operation is reported", async (context) => {
  const { messenger, socket, respond } = await open(context, memoryStorage());
  messenger.watch(ROOM);
  socket.answer();
  await respond("watch", { error: { code: 4104, info: "request.room: not a room ID" } });
  await until(messenger.status, ({ error }) => error?.code === 4104);
});

test("a watch is repeated after a temporary error", async (context) => {
  const { messenger, socket, frame, respond } = await open(context, memoryStorage());
  messenger.watch(ROOM);
  socket.answer();
  await respond("watch", { error: { code: 5104 } });
  assert.equal((await frame(98, isOp("watch"), 1)).room, "r");
});

test("both layers watch a conversation, and a bare room ID does not pass for none", async (context) => {
  const { messenger, socket, sent, respond } = await open(context, memoryStorage());
  socket.answer();
  await messenger.online();
  const values = [ROOM, { account: "bob", room: "r" }, "r", undefined];
  for (const [index, value] of values.entries()) {
    messenger.watch(value);
    await respond("watch", {}, 2 * index);
    await Promise.all([messenger.client.watch(value), respond("watch", {}, 2 * index + 1)]);
  }
  assert.deepEqual(watched(sent), ["r", "r", undefined, undefined, "", "", undefined, undefined]);
});

test("rapid switching fetches receipts once, for the room that is shown last", async (context) => {
  const { messenger, socket, sent, frame, respond } = await open(context, memoryStorage());
  const rooms = [ROOM, { room: "s" }];
  socket.answer();
  for (const [index, room] of rooms.entries()) {
    messenger.timeline(room).subscribe(() => {});
    await respond("history", { messages: [] }, index);
    await respond("receipts", receipts(1), index);
  }
  await tick();
  for (let call = 0; call < 41; call++) messenger.watch(rooms[call % 2]);
  await respond("watch", {});
  await frame(98, isOp("receipts"), 2);
  await tick();
  assert.deepEqual(watched(sent), ["r"]);
  const fetched = requests(sent, "receipts").map(({ room }) => room);
  assert.deepEqual(fetched, ["r", "s", "r"]);
});
