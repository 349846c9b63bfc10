// Declared rooms, and the messages of the backend.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Messenger, memoryStorage } from "../dist/app/index.js";
import { afterMessage, ConversationList } from "../dist/conversation_list.js";
import { exportLines } from "../dist/export.js";
import { isOwnMessage, toMessage, toRoom } from "../dist/model.js";
import { isOp, open, until } from "./fake_app.mjs";
import { fakeServer } from "./fake_server.mjs";

const ROOM = { room: "r" };
const ITEM = { key: "k", room: "r", timestamp: 1 };
const MARKS = { "tim.from": "me", "tim.silent": "1", "tim.visible_to": "me" };
const posted = (mid, extend, node = "|system") => {
  return { msType: 3, odType: 1, id: mid, mid, fromTid: { node }, roomTid: { node: "r" }, dataString: "a", extend };
};

async function online(context, item = ITEM, storage = memoryStorage()) {
  const app = await open(context, storage);
  app.socket.answer();
  await app.respond("conversations", { token: "t", conversations: [item] });
  await until(app.messenger.conversations, ({ length }) => length === 1);
  return { ...app, timeline: app.messenger.timeline(ROOM) };
}

test("only the sender marks a message as the backend's", () => {
  const fields = ({ from, backend, silent, visibleTo }) => [from, backend, silent, visibleTo];
  assert.deepEqual(fields(toMessage(posted(1, MARKS), "me")), ["me", true, true, ["me"]]);
  assert.deepEqual(fields(toMessage(posted(1), "me")), ["|system", true, undefined, undefined]);
  assert.deepEqual(fields(toMessage(posted(1, MARKS, "bob"), "me")), ["bob", undefined, undefined, undefined]);
});

test("a message in the user's name is unread, a silent one is not, and neither lists an archived room", () => {
  const list = new ConversationList();
  const deliver = (wire) => list.predict(ROOM, afterMessage(toMessage(wire, "me"), "me"));
  list.apply({ conversations: [{ ...ITEM, unread: 1, preview: posted(1) }] });
  deliver(posted(2, { "tim.from": "me" }));
  deliver(posted(3, MARKS));
  assert.deepEqual([list.get(ROOM).unread, list.get(ROOM).preview.mid], [2, 3]);
  list.apply({ removed: ["k"] });
  deliver(posted(4));
  assert.deepEqual(list.items, []);
});

test("a backend message is not the user's own, and its sender has no profile", async (context) => {
  const { messenger, timeline, deliver, sent } = await online(context);
  deliver(posted(1, MARKS));
  deliver(posted(2, { "tim.from": "me" }));
  const { items } = await until(timeline, ({ items }) => items.length === 2);
  assert.equal(isOwnMessage(items[1], "me"), false);
  await assert.rejects(timeline.edit(2, "b"), TypeError);
  assert.equal((await messenger.client.profiles(["|system"])).size, 0);
  assert.equal(sent(42).length, 0);
});

test("the list opens offline with a room's fields", async (context) => {
  const [storage, fields] = [memoryStorage(), { name: "order-1", extend: { a: "b" }, slowModeSeconds: 5 }];
  await (await online(context, { ...ITEM, ...fields, kind: 7 }, storage)).messenger.close();
  const messenger = await Messenger.open({ ...fakeServer(), storage });
  context.after(() => messenger.close());
  const [{ name, extend, slowModeSeconds, kind }] = messenger.conversations.getSnapshot();
  assert.deepEqual({ name, extend, slowModeSeconds, kind }, { ...fields, kind: "7" });
});

test("a room's details have its decoded name", () => {
  const { name, kind } = toRoom({ kind: 7, extra: { "tim.name": Buffer.from("订单").toString("base64") } });
  assert.deepEqual([name, kind], ["订单", "7"]);
});

test("archived rooms have their own list", async (context) => {
  const { messenger, frame, socket } = await online(context);
  const rooms = messenger.rooms.archivedRooms();
  const { id } = await frame(98, (request) => isOp("conversations")(request) && request.archived);
  socket.push([98], { id, conversations: [ITEM, { ...ITEM, key: "old", archived: true }] });
  assert.deepEqual((await rooms).map(({ key }) => key), ["old"]);
});

test("an export covers archived rooms", async () => {
  const none = async () => [];
  const client = {
    ...{ allConversations: none, blocked: none, friends: none, rooms: none, blockedRooms: none },
    profiles: async () => new Map(),
    hasPrivateContacts: async () => false,
    archivedRooms: async () => [{ key: "k", conversation: ROOM }],
    roomDetails: async () => new Map([["r", { name: "order-1", kind: "7" }]]),
    historyPage: async () => ({ messages: [{ ...toMessage(posted(1, MARKS), "me"), reactions: [] }] }),
  };
  const records = [];
  for await (const line of exportLines(client)) records.push(JSON.parse(line));
  assert.deepEqual([records[1].details, records[2].from], [{ kind: 7 }, "|system"]);
});

test("slow mode fails a message with the time of the next attempt", async (context) => {
  const { timeline, frame, socket } = await online(context);
  await timeline.send("a");
  const [{ id }, before] = [await frame(90), Date.now()];
  const error = { code: 4105, info: "TIM-P235 the room is in slow mode; try again in 4000 ms" };
  socket.push([12], { timType: 90, t2: id, error });
  const { items } = await until(timeline, ({ items }) => items[0]?.state === "failed");
  assert.equal(items[0].failureCode, "TIM-P235");
  assert.ok(items[0].retryAt >= before + 4000 && items[0].retryAt <= Date.now() + 4000);
});
