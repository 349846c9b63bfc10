// The thread model has no DOM or I/O, so these tests need neither a browser nor a cluster.

import { expect, test } from "@playwright/test";

const { Thread } = await import(new URL("../../../node/edge/chat/thread.js", import.meta.url).href);

const message = (mid: number) => ({
  mid,
  odType: 1,
  from: "alice",
  text: `text ${mid}`,
  timestamp: mid,
  reactions: [],
});
const page = async (mids: number[], more = true) => ({ messages: mids.map(message), more });
const texts = (thread: { items: { text?: string }[] }) => thread.items.map(({ text }) => text);

test("a sent message appears once, whether its echo or a history page comes first", async () => {
  const thread = new Thread();
  const [first, second] = ["text 1", "text 2"].map((text) => thread.addUnsent({ from: "alice", text }));
  thread.stored(first, message(1));
  await thread.load(undefined, page([2, 1], false));
  thread.stored(second, message(2));
  expect(texts(thread)).toEqual(["text 1", "text 2"]);
});

test("a message whose echo was lost is matched by its ID", async () => {
  const thread = new Thread();
  const [failed, sending] = [1, 2].map((mid) => thread.addUnsent({ from: "alice", text: `text ${mid}`, id: `${mid}` }));
  thread.failed(failed, "timeout");
  for (const mid of [1, 2]) thread.add({ ...message(mid), id: `${mid}` });
  thread.failed(sending, "timeout");
  expect(thread.items).toMatchObject([1, 2].map((mid) => ({ mid, state: "sent" })));
});

test("changes that overtake a history page are applied to it", async () => {
  const thread = new Thread();
  const loaded = thread.load(undefined, page([2, 1]));
  thread.erase(1);
  thread.edit({ mid: 2, from: "alice", text: "newer", timestamp: 20 });
  thread.edit({ mid: 2, from: "alice", text: "older", timestamp: 10 });
  thread.edit({ mid: 2, from: "bob", text: "not the sender's", timestamp: 30 });
  await loaded;
  expect(texts(thread)).toEqual([undefined, "newer"]);
});

test("the newest page keeps older messages only if it connects to them", async () => {
  const thread = new Thread();
  await thread.load(undefined, page([2, 1], false));
  await thread.load(undefined, page([3, 2]));
  expect([texts(thread), thread.complete]).toEqual([["text 1", "text 2", "text 3"], true]);
  // A live message after an outage does not close the gap before it.
  thread.add(message(9));
  await thread.load(undefined, page([9, 8]));
  expect([texts(thread), thread.complete, thread.oldest]).toEqual([["text 8", "text 9"], false, 8]);
});

test("a failed message keeps its place, and one that is being sent stays last", () => {
  const thread = new Thread();
  thread.add(message(1));
  thread.failed(thread.addUnsent({ from: "alice", text: "failed" }), "refused");
  thread.addUnsent({ from: "alice", text: "sending" });
  thread.add(message(2));
  expect(texts(thread)).toEqual(["text 1", "failed", "text 2", "sending"]);
});
