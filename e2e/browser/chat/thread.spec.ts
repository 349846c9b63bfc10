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

test("in the middle of the history, live messages wait until the pages have reached them", async () => {
  const thread = new Thread();
  await thread.loadAround(2, Promise.all([page([2]), page([3])]));
  thread.add(message(1));
  thread.add(message(5));
  expect([texts(thread), thread.last]).toEqual([["text 2", "text 3"], 3]);
  const loaded = thread.loadNewer(page([4, 5], false));
  thread.add(message(6));
  await loaded;
  expect([texts(thread), thread.last]).toEqual([[2, 3, 4, 5, 6].map((mid) => `text ${mid}`), undefined]);
});

test("the first unread message follows the server's count, and cleared messages do not come back", async () => {
  const thread = new Thread();
  await thread.load(undefined, page([5, 4, 3]));
  expect(thread.firstUnread("bob", { readMid: 0, unread: 1 }, 4)).toEqual({ mid: 4, isLoaded: true });
  expect(thread.firstUnread("bob", { readMid: 0, unread: 4 }, 5).isLoaded).toBe(false);
  const loaded = thread.load(3, page([2, 1], false));
  thread.clearUpTo(4);
  await loaded;
  expect(texts(thread)).toEqual(["text 5"]);
});
