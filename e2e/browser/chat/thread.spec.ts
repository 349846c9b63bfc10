// The page's thread model on the app layer, with a history in memory. It needs neither a browser nor a cluster.

import { test as base, expect } from "@playwright/test";
import { Messenger, memoryStorage } from "../../../node/clients/typescript/src/app/index.ts";
import type { HistoryMessage, Socket } from "../../../node/clients/typescript/src/index.ts";

const load = (name: string) => import(new URL(`../../../node/clients/web/${name}`, import.meta.url).href);
const { Thread } = await load("thread/thread.js");
const { PrivateTimeline } = await load("encryption/private_timeline.js");

const ROOM = { room: "room" };

/** Accepts the login, and responds to nothing else. */
class FakeSocket extends EventTarget {
  static latest: FakeSocket;
  sent = "";

  constructor() {
    super();
    FakeSocket.latest = this;
    setImmediate(() => this.dispatchEvent(new Event("open")));
  }

  send(frame: Uint8Array): void {
    if (!this.sent) setImmediate(() => this.push(12, { timType: 16, ok: true, n: "me" }));
    this.sent += Buffer.from(frame).toString();
  }

  push(command: number, payload: object): void {
    const data = Uint8Array.from([command, ...Buffer.from(JSON.stringify(payload))]).buffer;
    this.dispatchEvent(new MessageEvent("message", { data }));
  }

  close(): void {}
}

const test = base.extend<{ messenger: Messenger }>({
  // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern.
  messenger: async ({}, use) => {
    const messenger = await Messenger.open({
      url: "ws://chat.example/tim",
      credentials: { token: "token" },
      WebSocket: FakeSocket as unknown as new () => Socket,
      fetch: async () => new Response("", { status: 404 }),
      storage: memoryStorage(),
      pageMessages: 2,
    });
    await messenger.online();
    await use(messenger);
    await messenger.close();
  },
});

/** Opens a room with `count` messages. `post` stores and delivers one, in place of those from its `mid` on. */
async function openRoom(messenger: Messenger, count: number) {
  const common = { conversation: ROOM, odType: 1, from: "alice", timestamp: 1, timestampNs: "", reactions: [] };
  const message = (mid: number, id = mid): HistoryMessage => ({ ...common, mid, id: `${id}`, text: `${id}` });
  const history = Array.from({ length: count }, (_, index) => message(index + 1));
  messenger.client.pins = async () => history.filter(({ id }) => id === "3");
  messenger.client.historyPage = async (_, { before = Infinity, after, limit = 0 } = {}) => {
    const all = after === undefined ? history.slice(0, before - 1).reverse() : history.slice(after);
    return { messages: all.slice(0, limit), more: all.length > limit };
  };
  const chat = { me: "me", messenger, unsaved: [] as unknown[], changed() {}, summary: () => ({}) };
  const thread = new Thread(chat, messenger.timeline(ROOM));
  thread.open();
  await thread.loaded();
  async function post(mid: number, id = mid): Promise<void> {
    history.splice(mid - 1, Infinity, message(mid, id));
    const delivered = new Promise((resolve) => messenger.client.on("message", resolve));
    const names = { fromTid: { node: "alice" }, roomTid: { node: ROOM.room } };
    FakeSocket.latest.push(90, { ...names, msType: 3, odType: 1, mid, id, dataString: `${id}`, timestamp: 1e6 });
    await delivered;
    await thread.loaded();
  }
  const shown = () => thread.rows.map(({ text, state }: { text?: string; state: string }) => text ?? state).join(" ");
  return { chat, thread, post, shown };
}

test("in the middle of the history, live messages wait until the pages have reached them", async ({ messenger }) => {
  const { thread, post, shown } = await openRoom(messenger, 7);
  await thread.timeline.showAround(2);
  await post(8);
  expect(shown()).toBe("2 3 4");
  while (thread.snapshot.hasNewer) await thread.timeline.loadNewer();
  await post(9);
  expect(shown()).toBe("2 3 4 5 6 7 8 9");
});

test("the first unread message follows the server's count, and joins keep their places", async ({ messenger }) => {
  const { thread, post, shown } = await openRoom(messenger, 5);
  expect(thread.firstUnread({ readMid: 0, unread: 1 }, 4)).toEqual({ mid: 4, isLoaded: true });
  expect(thread.firstUnread({ readMid: 0, unread: 4 }, 5).isLoaded).toBe(false);
  thread.setMembers(["alice"]);
  thread.setMembers(["alice", "bob"]);
  await post(6);
  thread.setMembers(["bob"]);
  expect(shown()).toBe("4 5 joined 6 left");
  await thread.timeline.showAround(1);
  expect(shown()).toBe("1 2 3");
});

test("a reused mid drops the lost messages, their pins and a reply to them, but no draft", async ({ messenger }) => {
  const { thread, post, shown } = await openRoom(messenger, 4);
  thread.timeline.setDraft("draft", { replyTo: 4 });
  expect(thread.snapshot.pins).toHaveLength(1);
  await post(3, 30);
  expect(shown()).toBe("2 30");
  expect(thread.snapshot).toMatchObject({ rewinds: 1, pins: [], draft: "draft", draftReplyTo: undefined });
});

test("each message and change that a reload would lose marks its row, and no other", async ({ messenger }) => {
  const { chat, thread } = await openRoom(messenger, 4);
  thread.timeline.showNewest(4);
  await thread.loaded();
  const { timeline } = thread;
  const saved = [await timeline.send("saved"), await timeline.react(4, "👍")];
  await Promise.all([timeline.edit(1, "edited"), timeline.react(2, "👍"), timeline.revoke(3)]);
  await timeline.send("queued");
  await timeline.send("failed", { held: true });
  await messenger.timeline({ room: "other" }).react(4, "👍");
  const contacts = { list: [], send: () => new Promise(() => {}) };
  const hidden = new Thread(chat, new PrivateTimeline(messenger, contacts, { account: "|contact" }));
  await new Promise((resolve) => {
    hidden.timeline.subscribe(() => hidden.items.length > 0 && resolve(undefined));
    hidden.timeline.send("hush");
  });
  chat.unsaved = messenger.unsent.getSnapshot().filter(({ item }) => !saved.includes(item.id));
  const marked = [...thread.rows, ...hidden.rows].filter(({ unsaved }) => unsaved).map(({ mid, text }) => mid || text);
  expect(marked).toEqual([1, 2, 3, "failed", "queued", "hush"]);
});

test("a private message appears once, and neither its failure nor its retry reaches the server", async ({
  messenger,
}) => {
  const contacts = { list: [{ id: "contact" }], history: async () => [], send: () => Promise.reject(new Error("No.")) };
  const timeline = new PrivateTimeline(messenger, contacts, { account: "|contact" });
  const items = () => timeline.getSnapshot().items;
  await timeline.load();
  await timeline.send("hush");
  expect(items()).toMatchObject([{ state: "failed", text: "hush", error: "No." }]);

  // The event precedes the result, and has another ID.
  const stored = { id: "another", own: true, sentMs: 1, text: "hush" };
  let atEvent: unknown;
  async function send() {
    timeline.put(stored);
    atEvent = items();
    return stored;
  }
  Object.assign(contacts, { send });
  await timeline.retry(items()[0].id);
  for (const each of [atEvent, items()]) expect(each).toMatchObject([{ state: "sent", text: "hush" }]);
  expect(FakeSocket.latest.sent).not.toMatch(/hush|contact/);
});
