// The app layer's windows, references, caches and search, against a scripted server.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { memoryStorage, SYSTEM, sqliteStorage, webStorage } from "../dist/app/index.js";
import { BOB, isOp, keys, on, open, requests, texts, tick, until, used, wire } from "./fake_app.mjs";
import { sqliteDatabase } from "./sqlite_database.mjs";

const mids = (items) => items.map(({ mid }) => mid);
const range = (low, high) => Array.from({ length: high - low + 1 }, (_, index) => low + index);
const listed = (mid, revision) => ({ token: "u", conversations: [{ key: "k", peer: "bob", timestamp: 1, preview: wire(mid), revision }] });
const revocation = (mid) => ({ ...wire(mid), odType: 2 });

const historyOf = (all) => ({ mid: before = Infinity, after, limit }) => {
  const found = after === undefined ? all.filter((mid) => mid < before).reverse() : all.filter((mid) => mid > after);
  return { messages: found.slice(0, limit).map((mid) => ({ message: wire(mid) })), more: found.length > limit };
};

/** Accepts the login, and responds to these operations from then on. */
function serve(socket, operations) {
  socket.on("sent", () => {
    const frame = socket.sent.at(-1);
    const request = frame[0] === (98 | 128) ? JSON.parse(frame.subarray(1)) : {};
    const response = operations[request.op]?.(request);
    if (response) queueMicrotask(() => socket.push([98], { id: request.id, ...response }));
  });
  socket.answer();
}

test("a timeline opens at an old message, pages both ways, and returns to the newest", async (context) => {
  const { socket, timeline, deliver } = await open(context, memoryStorage(), { pageMessages: 4, messagesMax: 5 });
  const all = range(1, 40);
  serve(socket, { history: historyOf(all) });
  const shows = async (low, high, newer) => {
    const { items, hasNewer } = await until(timeline, ({ isCurrent }) => isCurrent);
    assert.deepEqual([mids(items), hasNewer], [range(low, high), newer]);
  };
  await shows(37, 40, false);
  await timeline.showAround(10);
  deliver(wire(all.push(41)));
  await tick();
  await shows(9, 14, true);
  timeline.loadOlder();
  await shows(5, 14, true);
  await timeline.loadNewer();
  await shows(5, 18, true);
  timeline.showNewest();
  timeline.loadOlder();
  assert.deepEqual(mids(timeline.getSnapshot().items), range(37, 41));
  await shows(34, 41, false);
  await timeline.showAround(35);
  await timeline.loadNewer();
  await shows(34, 41, false);
});

test("markRead covers a mention that an edit has added, and clears the mark of markUnread", async (context) => {
  const { messenger, socket, sent, timeline } = await open(context, memoryStorage());
  const entry = { key: "k", peer: "bob", timestamp: 1, preview: wire(2), readMid: 2, unseenMentions: [{ mid: 1, readMid: 3 }] };
  serve(socket, {
    history: historyOf([1, 2]),
    conversations: () => ({ token: "t", conversations: [entry] }),
    read: () => ({}),
    preferences: () => ({}),
  });
  await until(messenger.conversations, ({ length }) => length === 1);
  await until(timeline, ({ isCurrent }) => isCurrent);
  await Promise.all([timeline.markRead(), timeline.markUnread()]);
  await until(messenger.conversations, ([{ markedUnread, unseenMentions }]) => markedUnread && !unseenMentions);
  await timeline.markRead(0);
  await until(messenger.conversations, ([{ markedUnread }]) => !markedUnread);
  const changes = sent(98).map((body) => JSON.parse(body)).filter(({ op }) => op === "read" || op === "preferences");
  assert.deepEqual(changes.map(({ mid, markedUnread }) => mid ?? markedUnread), [3, true, false]);
});

test("a read that has waited removes only the unread mark that the device has shown", async (context) => {
  const storage = memoryStorage();
  const first = await open(context, storage);
  const entry = { key: "k", peer: "bob", timestamp: 1, preview: wire(2), markedUnread: true, checkpoint: "shown" };
  serve(first.socket, { history: historyOf([1, 2]), conversations: () => ({ token: "t", conversations: [entry] }) });
  await until(first.messenger.conversations, ({ length }) => length === 1);
  await first.messenger.suspend();
  await first.timeline.markRead(2);
  await first.messenger.close();
  const { socket, frame } = await open(context, storage);
  serve(socket, { read: () => ({}) });
  const sent = await Promise.all(["read", "preferences"].map((name) => frame(98, ({ op }) => op === name)));
  assert.deepEqual(sent.map(({ checkpoint }) => checkpoint), ["", "shown"]);
});

test("quotes and pins outside the window follow edits and erasures", async (context) => {
  const { socket, timeline, deliver } = await open(context, memoryStorage(), { pageMessages: 2 });
  const pinned = [3];
  serve(socket, { history: historyOf(range(2, 9)), pins: () => historyOf(pinned)({ limit: 10 }) });
  await until(timeline, ({ isCurrent }) => isCurrent);
  assert.deepEqual([timeline.lookUp(1), timeline.lookUp(2), timeline.lookUp(9).mid], [null, null, 9]);
  await Promise.all([timeline.loadPins(), until(timeline, ({ quotes }) => quotes[2])]);
  pinned.push(4);
  socket.push([98], { event: { kind: "pins", peer: "bob" } });
  await until(timeline, ({ pins }) => pins.length === 2);
  deliver({ ...wire(2), odType: 20, dataString: "edited", timestamp: 1e9 });
  deliver(revocation(3));
  const { pins, quotes } = await until(timeline, ({ pins }) => pins.length === 1);
  assert.deepEqual([mids(pins), quotes[1], quotes[2].text], [[4], undefined, "edited"]);
});

test("closing during a reload loses nothing, and the first revision deletes only erased messages", async (context) => {
  const storage = memoryStorage();
  const first = await open(context, storage);
  first.socket.answer();
  for (const mid of range(1, 130)) first.deliver(wire(mid));
  await tick();
  await first.respond("conversations", listed(130, "a"));
  await first.frame(98, isOp("history"));
  await first.messenger.close();
  const { messenger, socket } = await open(context, storage);
  assert.deepEqual([messenger.conversations.getSnapshot().length, (await keys(storage, "message/")).length], [1, 130]);
  serve(socket, { conversations: () => ({}), history: historyOf(range(2, 130)) });
  await tick();
  assert.deepEqual(mids(await messenger.search("text", { limit: 200 })).reverse(), range(2, 130));
});

test("search finds stored texts and file names offline, and follows later changes", async (context) => {
  const { messenger, socket, deliver } = await open(context, await used(context));
  const found = async (...query) => mids(await messenger.search(...query));
  assert.deepEqual([await found("TEXT"), await found("text", { offset: 1, limit: 1 })], [[3, 2, 1], [2]]);
  socket.answer();
  const extend = { "tim.attachment": "a", "tim.attachment_name": "Café.pdf" };
  deliver({ ...wire(4), msType: 3, roomTid: { node: "r/1" }, extend });
  deliver(revocation(2));
  await tick();
  assert.deepEqual([await found("text"), await found("text", { conversation: BOB })], [[4, 3, 1], [3, 1]]);
  assert.deepEqual((await messenger.search("cafe text")).map(({ conversation }) => conversation), [{ room: "r/1" }]);
});

test("the media cache works offline, evicts the least recently used file, and follows erasures", async (context) => {
  const [storage, options] = [memoryStorage(), { mediaCacheBytes: 6, fetch: async () => new Response("abc") }];
  const first = await open(context, storage, options);
  serve(first.socket, { download: () => ({ attachment: { path: "/a", size: 3, expiresAt: 1 } }) });
  for (const mid of [1, 2, 3]) first.deliver({ ...wire(mid), extend: { "tim.attachment": `a${mid}`, "tim.attachment_size": "3" } });
  await tick();
  for (const mid of [1, 2, 1, 3]) await first.timeline.download(mid);
  first.deliver(revocation(3));
  await tick();
  await first.messenger.close();
  assert.deepEqual([mids(requests(first.sent, "download")), (await keys(storage, "media/")).length], [[1, 2, 3], 1]);
  const { messenger, timeline } = await open(context, storage, options);
  await messenger.suspend();
  assert.deepEqual([...(await timeline.download(1, { start: 1 }))], [98, 99]);
  await assert.rejects(timeline.download(2), { kind: "disconnected" });
});

test("an upload continues after a restart, and starts again if its reservation has expired", async (context) => {
  for (const [status, expected] of [[200, "old 1 2,3"], [404, "new 0 1,2,3"]]) {
    const [storage, bytes, patches] = [memoryStorage(), Buffer.of(1, 2, 3), []];
    const grant = (id) => ({ upload: () => ({ attachment: { id, path: `/${id}`, resumable: true } }) });
    const first = await open(context, storage, { fetch: () => new Promise(() => {}) });
    serve(first.socket, grant("old"));
    const queued = first.timeline.send({ file: { bytes } });
    bytes.fill(0);
    await queued.then(tick);
    await first.messenger.close();
    const fetch = async (url, { method, headers, body }) => {
      if (method === "PATCH") patches.push(`${url.slice(-3)} ${headers["Upload-Offset"]} ${body}`);
      return new Response("", { status: method === "HEAD" ? status : 200, headers: { "Upload-Offset": "1" } });
    };
    const { socket, frame } = await open(context, storage, { fetch });
    serve(socket, grant("new"));
    assert.deepEqual([(await frame(90)).extend["tim.attachment"], patches], [expected.slice(0, 3), [expected]]);
    assert.deepEqual(await keys(storage, "grant/"), []);
  }
});

test("voice and thumbnail fields are validated, and survive an edit of the text", async (context) => {
  const { socket, timeline, frame } = await open(context, memoryStorage());
  socket.answer();
  const thumbnail = { bytes: Uint8Array.of(1), mediaType: "image/png" };
  for (const invalid of [{ voiceMillis: 0 }, { thumbnail: { ...thumbnail, mediaType: "image/svg+xml" } }, { thumbnail, data: Uint8Array.of(2) }]) {
    await assert.rejects(timeline.send(invalid), RangeError);
  }
  await timeline.send({ thumbnail, voiceMillis: 4200 });
  socket.push([90], { ...(await frame(90)), mid: 1, fromTid: { node: "me" } });
  const { items } = await until(timeline, ({ items }) => items[0].mid);
  assert.deepEqual([items[0].thumbnail, items[0].voiceMillis], [thumbnail, 4200]);
  await timeline.edit(1, "caption");
  const { dataBinary, extend } = await frame(90, undefined, 1);
  assert.deepEqual([dataBinary, extend], ["AQ==", { "media.thumbnail": "image/png", "media.voice_millis": "4200" }]);
});

test('keep: "drafts" stores only drafts and unsent text, whose targets hold until a rewind', async (context) => {
  const area = new Map();
  const storage = webStorage({ getItem: (key) => area.get(key), setItem: (key, value) => area.set(key, value), removeItem: (key) => area.delete(key) }, "work");
  const options = { keep: "drafts", resendWithinMs: 0 };
  const first = await open(context, storage, options);
  first.socket.answer(undefined, 7);
  first.deliver(wire(1));
  await first.respond("conversations", listed(1));
  await tick();
  for (const _ of [1, 2]) await first.timeline.send({ text: "unsent", replyTo: 1 }, { id: "5" });
  await first.timeline.send({ text: "file", file: new Blob([new Uint8Array(33 << 20)]) });
  first.timeline.setDraft("draft", { replyTo: 1 });
  await first.messenger.close();
  assert.doesNotMatch(area.get("work"), /text 1|file/);
  for (const [epoch, target] of [[7, 1], [8, undefined]]) {
    const { messenger, socket, sent } = await open(context, storage, options);
    socket.answer(undefined, epoch);
    await tick();
    const unsent = messenger.unsent.getSnapshot().map(({ item }) => [item.failureCode, item.replyTo]);
    const [{ conversation, text, replyTo }] = messenger.drafts.getSnapshot();
    assert.deepEqual([unsent, conversation, text, replyTo, sent(90)], [[["interrupted", target]], BOB, "draft", target, []]);
    await (target ? messenger.close() : messenger.erase());
  }
  assert.equal(area.size, 0);
});

test("events skip redelivered and erased messages, and report a damaged one", async (context) => {
  const [storage, options] = [memoryStorage(), { durableEvents: true, listSystem: true }];
  const first = await open(context, storage, options);
  const system = { ...wire(9), msType: 1 };
  first.socket.answer();
  for (const message of [wire(1), wire(2), wire(3), system]) first.deliver(message);
  await first.messenger.acknowledge((await first.messenger.nextEvent()).position);
  await tick();
  await first.messenger.close();
  await storage.write([["event/3", "damaged"]]);
  const { messenger, socket, deliver } = await open(context, storage, options);
  socket.answer();
  for (const message of [wire(1), system, revocation(2), wire(4)]) deliver(message);
  await tick();
  const events = await Promise.all([1, 2, 3].map(() => messenger.nextEvent()));
  assert.deepEqual(events.map(({ type, message }) => message?.text ?? type), ["overflow", "text 9", "text 4"]);
  const unread = () => messenger.conversations.getSnapshot()[0].unread;
  assert.deepEqual([texts(messenger.timeline(SYSTEM).getSnapshot()), unread()], [["text 9"], 1]);
  await messenger.timeline(SYSTEM).markRead();
  assert.equal(unread(), 0);
  await Promise.all([assert.rejects(messenger.nextEvent(), { kind: "closed" }), messenger.close()]);
});

test("resume keeps a socket that responds, replaces a silent one, and logs that", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const lines = [];
  const { messenger, socket, login } = await open(context, memoryStorage(), { log: (...line) => lines.push(line.join(" ")) });
  socket.answer();
  for (const responds of [true, false]) {
    messenger.resume();
    if (responds) socket.push([13], {});
    context.mock.timers.tick(3000);
    assert.equal(messenger.status.getSnapshot().state, responds ? "online" : "reconnecting");
  }
  await login();
  assert.deepEqual(lines, ["info connecting", "info online", "warn reconnecting: the server did not respond within 3000 ms"]);
});

test("presence is exchanged in the foreground only", async (context) => {
  const { messenger, socket, frame, login } = await open(context, memoryStorage(), { presence: true });
  messenger.setPresence("busy");
  socket.answer();
  socket.push([91], { fromTid: { node: "bob" }, subStatus: 1, status: "here" });
  assert.deepEqual([(await frame(19)).status, (await frame(91)).toList, messenger.presence.getSnapshot()], ["busy", ["bob"], { bob: "here" }]);
  await messenger.suspend();
  messenger.fetch(60_000).catch(() => {});
  const woken = on((await login())[0]);
  woken.socket.answer();
  assert.deepEqual([woken.sent(19), messenger.presence.getSnapshot()], [[], {}]);
  messenger.resume();
  assert.equal(woken.sent(19).length, 1);
});

test("the SQLite storage reads by prefix, and writes all changes or none", async (context) => {
  const directory = mkdtempSync(join(tmpdir(), "tim-sqlite-"));
  context.after(() => rmSync(directory, { recursive: true }));
  const [storage, text] = [sqliteStorage(sqliteDatabase(join(directory, "db"))), JSON.stringify(["'\0 👋"])];
  await storage.write([["a%/1", "old"], ["a%/2", "gone"], ["a%/~", "007"], ["ab/1", "other"]]);
  await storage.write([["a%/1", text], ["a%/2", undefined]]);
  await assert.rejects(storage.write([["a%/1", undefined], [null, "refused"]]), /NOT NULL/);
  assert.deepEqual(await storage.read("a%/"), [["a%/1", text], ["a%/~", "007"]]);
});

test("the list previews a queued edit and revocation, until they are cancelled", async (context) => {
  const { messenger, socket, timeline, deliver, respond } = await open(context, memoryStorage());
  socket.answer();
  await respond("conversations", { token: "t", conversations: [{ key: "k", peer: "bob", timestamp: 1, preview: wire(2) }] });
  await until(messenger.conversations, ({ length }) => length === 1);
  for (const mid of [1, 2]) deliver(wire(mid));
  await until(timeline, ({ items }) => items.length === 2);
  await messenger.suspend();
  const previewed = () => messenger.conversations.getSnapshot()[0].preview?.text;
  const ids = [];
  for (const [change, expected] of [
    [() => timeline.edit(1, "older"), "text 2"],
    [() => timeline.edit(2, "newer"), "newer"],
    [() => timeline.revoke(2), "older"],
    [() => timeline.revoke(1), undefined],
  ]) {
    ids.push(await change());
    assert.equal(previewed(), expected);
  }
  for (const id of ids) await timeline.cancel(id);
  assert.equal(previewed(), "text 2");
});

test("reactions of unlisted accounts share one request for their message's counts", async (context) => {
  const { socket, sent, timeline, deliver } = await open(context, memoryStorage());
  let count = 40;
  const history = ({ countReactions }) => ({
    messages: [{ message: wire(1), moreReactions: countReactions && [{ text: "+", count }] }],
  });
  serve(socket, { history });
  await until(timeline, ({ isCurrent }) => isCurrent);
  const before = requests(sent, "history").length;
  for (const id of [2, 3, 4]) {
    count++;
    deliver({ ...wire(1), id, odType: 21, dataString: "+", timestamp: id });
  }
  const { items } = await until(timeline, ({ items }) => items[0].moreReactions[0].count === 43);
  assert.deepEqual(items[0].reactions, []);
  const later = requests(sent, "history").slice(before);
  assert.deepEqual(
    later.map(({ mid, limit }) => [mid, limit]),
    [[2, 1]],
  );
});
