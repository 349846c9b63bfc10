// The thread model has no DOM or I/O, so these tests need neither a browser nor a cluster. The SDK's timeline, which it
// extends, has its own in node/clients/typescript/test.

import { expect, test } from "@playwright/test";

const { Thread } = await import(new URL("../../../node/clients/web/thread/thread.js", import.meta.url).href);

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

test("a private contact's message appears once, although it gets another ID when it is stored", async () => {
  const thread = new Thread();
  const [first, second] = ["text 1", "text 2"].map((text) => thread.queue({ from: "alice", text }));
  thread.addPrivate(message(1));
  expect(texts(thread)).toEqual(["text 1", "text 2"]);
  thread.add(message(1), first);
  await thread.loadPage(undefined, page([2, 1], false));
  thread.add(message(2), second);
  expect(texts(thread)).toEqual(["text 1", "text 2"]);
});

test("the newest page keeps older messages only if it connects to them", async () => {
  const thread = new Thread();
  await thread.loadPage(undefined, page([2, 1], false));
  await thread.loadPage(undefined, page([3, 2]));
  expect([texts(thread), thread.complete]).toEqual([["text 1", "text 2", "text 3"], true]);
  // A live message after an outage does not close the gap before it.
  thread.add(message(9));
  await thread.loadPage(undefined, page([9, 8]));
  expect([texts(thread), thread.complete, thread.oldest]).toEqual([["text 8", "text 9"], false, 8]);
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
  await thread.loadPage(undefined, page([5, 4, 3]));
  expect(thread.firstUnread("bob", { readMid: 0, unread: 1 }, 4)).toEqual({ mid: 4, isLoaded: true });
  expect(thread.firstUnread("bob", { readMid: 0, unread: 4 }, 5).isLoaded).toBe(false);
  const loaded = thread.loadPage(3, page([2, 1], false));
  thread.clearUpTo(4);
  await loaded;
  expect(texts(thread)).toEqual(["text 5"]);
});

const stored = (mid: number, id: string) => ({ ...message(mid), id, text: `${id} ${mid}` });
const pageOf = async (id: string, mids: number[]) => ({
  messages: mids.map((mid) => stored(mid, id)),
  more: false,
});

test("a reused mid replaces the lost messages, whether it arrives live, as an echo or in a page", async () => {
  const arrivals = [
    (thread: typeof Thread) => [2, 3].map((mid) => thread.add(stored(mid, "new"))),
    (thread: typeof Thread) =>
      [2, 3].map((mid) => thread.add(stored(mid, "new"), thread.queue({ from: "alice", text: `new ${mid}` }))),
    (thread: typeof Thread) =>
      thread.loadPage(
        undefined,
        Promise.resolve({ messages: [stored(3, "new"), stored(2, "new"), stored(1, "old")], more: false }),
      ),
  ];
  for (const arrive of arrivals) {
    const thread = new Thread();
    await thread.loadPage(undefined, pageOf("old", [4, 3, 2, 1]));
    thread.pins = [3, 1];
    thread.read("bob", 4);
    await arrive(thread);
    const { rewinds } = thread;
    expect(rewinds).toBeGreaterThan(0);
    for (const redelivered of [stored(1, "old"), stored(2, "new")]) thread.add(redelivered);
    expect(texts(thread)).toEqual(["old 1", "new 2", "new 3"]);
    expect([thread.newest, thread.pins, thread.receipts.size, thread.rewinds]).toEqual([3, [1], 0, rewinds]);
  }
});

test("a rewind leaves only the draft and unsent messages, and discards the page in flight", async () => {
  const thread = Object.assign(new Thread(), { draft: "draft" });
  await thread.loadPage(undefined, pageOf("old", [3, 2, 1]));
  thread.clearUpTo(2);
  thread.fail(thread.queue({ from: "alice", text: "unsent", replyTo: 3 }), "refused");
  const loaded = thread.loadPage(undefined, pageOf("old", [4, 3]));
  thread.rewound();
  await loaded;
  await thread.loadPage(undefined, pageOf("new", [1]));
  expect([texts(thread), thread.items[1].replyTo, thread.draft]).toEqual([["new 1", "unsent"], undefined, "draft"]);
});
