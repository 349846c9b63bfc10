import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { memoryStorage, readPosition } from "../dist/app/index.js";
import { Accuracy, afterMessage, ConversationList } from "../dist/conversation_list.js";
import { isOp, open, requests, tick, until, wire } from "./fake_app.mjs";

const { cases } = JSON.parse(readFileSync(new URL("../../vectors/reads.json", import.meta.url)));
const conversation = { room: "r" };

for (const { name, synced, received, erased, read, unread } of cases) {
  test(`read vector: ${name}`, () => {
    const list = new ConversationList();
    const { end, ...counts } = synced;
    list.apply({ conversations: [{ key: "k", ...conversation, timestamp: 1, preview: { mid: end }, ...counts }] });
    for (const mid of received) list.predict(conversation, afterMessage({ mid, from: "bob", timestamp: 1 }, "me"));
    if (erased) list.predict(conversation, { isStale: true });
    const isExact = list.predict(conversation, { readMid: read }) === Accuracy.Exact;
    assert.equal(isExact ? list.get(conversation).unread : null, unread);
    assert.equal(list.get(conversation).readMid, Math.max(synced.readMid, read));
  });
}

/** Opens a messenger whose only conversation is read up to 5, and has 3 unread messages up to 9. */
async function openUnread(context) {
  const app = await open(context, memoryStorage());
  app.socket.answer();
  const entry = { key: "k", peer: "bob", timestamp: 1, preview: wire(9), unread: 3, readMid: 5 };
  await app.respond("conversations", { token: "t", conversations: [entry] });
  await until(app.messenger.conversations, ({ length }) => length === 1);
  const shown = () => app.messenger.conversations.getSnapshot().map(({ unread, readMid }) => [unread, readMid])[0];
  return { ...app, shown };
}

test("a read below the known position keeps the count and the position", async (context) => {
  const { timeline, respond, shown } = await openUnread(context);
  const read = timeline.markRead(3);
  assert.deepEqual(shown(), [3, 5]);
  await Promise.all([read, respond("read", {})]);
  assert.deepEqual(shown(), [3, 5]);
});

test("a lower read keeps a higher unsent position", async (context) => {
  const { timeline, respond, sent, shown } = await openUnread(context);
  const reads = [timeline.markRead(9), timeline.markRead(7)];
  assert.deepEqual(shown(), [0, 9]);
  await Promise.all([...reads, respond("read", {})]);
  assert.deepEqual(requests(sent, "read").map(({ mid }) => mid), [9]);
});

test("a rejected read restores the count and the position", async (context) => {
  const { timeline, respond, shown } = await openUnread(context);
  await Promise.all([timeline.markRead(9), respond("read", { error: { code: 4105 } })]);
  assert.deepEqual(shown(), [3, 5]);
});

test("the response to a read that the device cannot count starts a sync", async (context) => {
  const { timeline, respond, frame } = await openUnread(context);
  await Promise.all([timeline.markRead(7), respond("read", {})]);
  assert.equal((await frame(98, isOp("conversations"), 1)).token, "t");
});

test("a room that is watched before joining gets its receipts", async (context) => {
  const { messenger, socket, respond, sent } = await open(context, memoryStorage());
  const timeline = messenger.timeline(conversation);
  socket.answer();
  await messenger.online();
  messenger.watch(conversation);
  timeline.subscribe(() => {});
  await respond("watch", {});
  await respond("receipts", { error: { code: 4105 } });
  await respond("history", { error: { code: 4105 } });
  await until(timeline, ({ error }) => error);
  await respond("conversations", { token: "t", conversations: [{ key: "k", room: "r", timestamp: 1, members: 2 }] });
  await respond("history", { messages: [] }, 1);
  await tick();
  assert.equal(requests(sent, "receipts").length, 2);
  await respond("receipts", { receipts: [{ account: "bob", mid: 1 }] }, 1);
  await until(timeline, ({ receipts }) => receipts.bob === 1);
});

test("the read position passes a mention only once that has been in view", () => {
  const items = [1, 2, 3, 5, 0].map((mid) => ({ mid }));
  const position = (unseenMentions, [readMid, newest], mid, mentions, loaded = items) =>
    readPosition({ readMid, preview: { mid: newest }, unseenMentions }, { mid, mentions: new Set(mentions) }, loaded);
  const two = [2, 5].map((mid) => ({ mid, readMid: mid }));
  assert.equal(position(two, [0, 5], 5, [5]), 1);
  assert.equal(position(two, [0, 5], 5, [5], [{ mid: 5 }]), 0);
  assert.equal(position(two, [0, 5], 3, [2]), 3);
  assert.equal(position(two, [0, 5], 5, [2, 5]), 5);

  const edited = [{ mid: 1, readMid: 4 }];
  assert.equal(position(edited, [2, 5], 5, []), 3);
  assert.equal(position(edited, [2, 5], 5, [4]), 5);
  assert.equal(position(edited, [3, 3], 1, [4]), 4);
  // The edit's position would also cover message 3.
  assert.equal(position(edited, [2, 3], 1, [4]), 1);
});
