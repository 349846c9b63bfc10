// The app layer's use of its storage, on fake sockets. e2e/browser/sdk/app.spec.ts runs it against real nodes.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { encryptedStorage, memoryStorage, peek, sqliteStorage } from "../dist/app/index.js";
import { full, gatedStorage, isOp, keys, on, open, own, requests, texts, tick, until, used, wire } from "./fake_app.mjs";
import { fakeServer } from "./fake_server.mjs";
import { sqliteDatabase } from "./sqlite_database.mjs";

test("it opens without a network, with its list, messages, draft and outbox", async (context) => {
  const { messenger, timeline, socket, frame } = await open(context, await used(context));
  const [{ preview, unread }] = messenger.conversations.getSnapshot();
  assert.deepEqual([preview.text, unread, messenger.status.getSnapshot().account], ["unsent", 2, "me"]);
  await timeline.send("offline");
  const snapshot = await until(timeline, ({ items }) => items.length === 5);
  assert.deepEqual(texts(snapshot), ["text 1", "text 2", "text 3", "unsent", "offline"]);
  assert.deepEqual([snapshot.draft, snapshot.isCurrent, timeline.getSnapshot() === snapshot], ["draft", false, true]);
  socket.answer();
  const { id, dataBinary, extend } = await frame(90);
  assert.deepEqual([String(id), dataBinary, extend], [snapshot.items[3].id, "AQI=", { "tim.reply_to": "3" }]);
  timeline.setDraft("");
  assert.equal(timeline.getSnapshot().items, snapshot.items);
});

test("a draft reaches the subscribers at once, as a controlled text field needs", async (context) => {
  const { timeline } = await open(context, gatedStorage());
  const seen = [];
  timeline.subscribe(() => seen.push(timeline.getSnapshot().draft));
  timeline.setDraft("ni");
  assert.deepEqual(seen, ["ni"]);
});

test("a delivery is stored before it is confirmed, and a message before it is sent", async (context) => {
  const storage = gatedStorage();
  const { socket, timeline, deliver, sent, frame } = await open(context, storage);
  socket.answer();
  // Otherwise the delivery would wait for a read that is queued behind the write.
  timeline.subscribe(() => {});
  await tick();
  let release;
  const released = new Promise((resolve) => (release = resolve));
  storage.gate = () => released;
  deliver(wire(1));
  const queued = timeline.send("hello");
  await tick();
  assert.deepEqual([sent(12).length, sent(90).length], [0, 0]);
  release();
  await Promise.all([queued, frame(90)]);
  await tick();
  assert.deepEqual([sent(12).length, (await keys(storage, "message/")).length], [1, 1]);
});

test("a new friend's profile is fetched again", async (context) => {
  const { messenger, socket, deliver, frame } = await open(context, memoryStorage());
  socket.answer();
  const profile = messenger.profile("bob");
  const respond = async (index, bob) => {
    await frame(42, undefined, index);
    socket.push([42], { ntype: 4, usermap: { bob } });
    socket.push([12], { timType: 16, ok: true });
  };
  await Promise.all([until(profile, ({ isCurrent }) => isCurrent), respond(0, {})]);
  deliver({ ...wire(1), odType: 4, bnType: 5 });
  await respond(1, { nickName: "Bob" });
  await until(profile, ({ value }) => value.nickName === "Bob");
});

test("a full storage refuses messages and deliveries, but still erases", async (context) => {
  const storage = await used(context);
  const { messenger, socket, timeline, deliver, sent } = await open(context, storage);
  socket.answer();
  storage.gate = full;
  await assert.rejects(timeline.send("refused"), { name: "StorageError", reason: "full" });
  deliver(wire(4));
  deliver({ ...wire(1), odType: 2 });
  await tick();
  assert.deepEqual([sent(12).length, sent(90).length, messenger.status.getSnapshot().error.reason], [0, 1, "full"]);
  const mids = async () => (await keys(storage, "message/")).map((key) => key.at(-1));
  assert.deepEqual(await mids(), ["2", "3"]);
  storage.gate = undefined;
  deliver(wire(4));
  await tick();
  assert.deepEqual([sent(12).length, await mids()], [1, ["2", "3", "4"]]);
});

test("any damaged record is reported, and only its own unsent message is lost", async (context) => {
  const entries = await (await used(context)).read("");
  for (const [key, value] of entries.filter(([key]) => !key.startsWith("draft/"))) {
    const storage = memoryStorage();
    await storage.write([...entries, [key, value.replace(/.(?=.{5}$)/, "~")]]);
    const { messenger, timeline } = await open(context, storage);
    timeline.subscribe(() => {});
    const { error } = await until(messenger.status, ({ error }) => error);
    const isLost = key.startsWith("outbox/");
    assert.equal(error.reason, "damaged", key);
    assert.deepEqual([/1 unsent/.test(error.message), messenger.unsent.getSnapshot().length], [isLost, +!isLost], key);
    assert.equal((await keys(storage, "outbox/")).length, 1);
    messenger.dismissError();
    await messenger.close();
    assert.equal((await open(context, storage)).messenger.status.getSnapshot().error, undefined, key);
  }
});

test("another account gets neither the outbox nor the storage", async (context) => {
  const storage = await used(context);
  const before = await storage.read("");
  const { messenger, socket, sent } = await open(context, storage);
  socket.push([12], { timType: 16, ok: true, n: "other" });
  await messenger.close();
  const { state, cause } = messenger.status.getSnapshot();
  assert.deepEqual([state, cause.reason, sent(90), await storage.read("")], ["closed", "otherAccount", [], before]);
  await messenger.erase();
  assert.deepEqual(await storage.read(""), []);
});

test("a rewind deletes the messages, and a reply is resent without its target unless the server has it", async (context) => {
  for (const isStored of [false, true]) {
    const storage = await used(context);
    const { messenger, socket, respond, frame, sent } = await open(context, storage);
    const [{ item }] = messenger.unsent.getSnapshot();
    socket.answer(undefined, 7);
    const message = { ...wire(1), id: item.id, fromTid: { node: "me" }, toTid: { node: "bob" } };
    await respond("history", { messages: isStored ? [{ message }] : [] });
    if (isStored) await until(messenger.unsent, ({ length }) => length === 0);
    else assert.equal((await frame(90)).extend, undefined);
    await messenger.close();
    assert.deepEqual([sent(90).length, (await keys(storage, "message/")).length], [+!isStored, +isStored]);
  }
});

test("a rejected message stays across a restart, until it is retried or cancelled", async (context) => {
  const storage = await used(context);
  const first = await open(context, storage);
  first.socket.answer();
  const { id } = await first.frame(90);
  first.socket.push([12], { timType: 90, ok: false, t2: id, error: { code: 4105, info: "not a friend" } });
  await until(first.messenger.unsent, ([{ item }]) => item.state === "failed");
  await first.messenger.close();
  const { messenger, socket, timeline, frame, sent } = await open(context, storage);
  socket.answer();
  await tick();
  assert.deepEqual([messenger.unsent.getSnapshot()[0].item.error, sent(90)], ["not a friend", []]);
  await timeline.retry(String(id));
  assert.equal((await frame(90)).id, id);
  await timeline.cancel(String(id));
  assert.deepEqual([messenger.unsent.getSnapshot(), await keys(storage, "outbox/")], [[], []]);
});

test("a conversation keeps its newest messages, and fetches older ones on request", async (context) => {
  const storage = memoryStorage();
  const { messenger, socket, timeline, deliver, respond, frame } = await open(context, storage, { messagesMax: 60 });
  socket.answer();
  for (let mid = 1; mid <= 120; mid++) deliver(wire(mid));
  await tick();
  assert.equal((await keys(storage, "message/")).length, 60);
  const page = (high, length) => ({ messages: Array.from({ length }, (_, i) => ({ message: wire(high - i) })), more: high > length });
  const shown = async (count) => (await until(timeline, ({ isCurrent, items }) => isCurrent && items.length === count)).hasOlder;
  timeline.subscribe(() => {});
  for (const [index, [high, length, count]] of [[120, 50, 50], [70, 50, 100], [20, 20, 120]].entries()) {
    assert.equal((await frame(98, ({ op }) => op === "history", index)).mid, index ? high + 1 : undefined);
    await respond("history", page(high, length), index);
    assert.equal(await shown(count), count < 120);
    timeline.loadOlder();
  }
  assert.equal(messenger.status.getSnapshot().error, undefined);
});

test("the list's markers delete erased, expired and cleared messages from the storage", async (context) => {
  const entry = (fields) => ({
    conversations: [{ key: "k", peer: "bob", timestamp: 1, preview: wire(3), ...fields }],
  });
  const REVISION = { revision: "a" };
  const FAILURE = { error: { code: 5103 } };
  for (const [response, expected, history] of [
    [entry(REVISION), "123"],
    [entry({}), "123"],
    [entry({ ...REVISION, expiredMid: 2 }), "3"],
    [entry({ ...REVISION, clearedMid: 1 }), "23"],
    [entry({ revision: "b" }), "2", { messages: [{ message: wire(2) }], more: true }],
    [entry({ revision: "b" }), "", FAILURE],
    [entry({ preview: undefined }), "", {}],
    [{ removed: ["k"] }, ""],
  ]) {
    const storage = await used(context);
    const { socket, respond } = await open(context, storage);
    socket.answer();
    await respond("conversations", { ...response, token: "u" });
    if (history) await respond("history", history);
    await tick();
    const mids = (await keys(storage, "message/")).map((key) => key.at(-1)).join("");
    assert.deepEqual([mids, (await keys(storage, "outbox/")).length], [expected, 1], JSON.stringify(response));
    assert.equal(JSON.parse(socket.sent[0].subarray(1)).extend["tim.store"], "1");
  }
});

test("a sent message and an edit have the text that the server has stored", async (context) => {
  const { messenger, socket, timeline, frame } = await open(context, memoryStorage());
  socket.answer();
  await timeline.send("darn it");
  socket.push([90], own({ id: (await frame(90)).id, mid: 1, dataString: "**** it" }));
  assert.deepEqual(texts(await until(timeline, ({ items }) => items[0].state === "sent")), ["**** it"]);
  await timeline.edit(1, "darn");
  socket.push([90], own({ id: (await frame(90, undefined, 1)).id, odType: 20, mid: 1, dataString: "****" }));
  await until(messenger.unsent, ({ length }) => length === 0);
  assert.deepEqual(texts(timeline.getSnapshot()), ["****"]);
});

/** Returns a storage with the messages 1 to 3, and a queued edit, reaction and revocation of one each. */
async function withChanges(context) {
  const storage = await used(context);
  const { messenger, timeline } = await open(context, storage);
  await timeline.cancel(messenger.unsent.getSnapshot()[0].item.id);
  const ids = [await timeline.edit(1, "new"), await timeline.react(2, "x"), await timeline.revoke(3)];
  await assert.rejects(timeline.revoke(0), RangeError);
  await messenger.close();
  return { storage, ids };
}

const effects = ({ items }) => items.map(({ state, text = "", reactions }) => `${state} ${text} ${reactions.length}`);

test("queued changes show at once, survive a restart, and are undone by a refusal", async (context) => {
  const { storage, ids } = await withChanges(context);
  const { messenger, socket, timeline, frame } = await open(context, storage);
  const snapshot = await until(timeline, ({ items }) => items.length === 3);
  assert.deepEqual(effects(snapshot), ["sent new 0", "sent text 2 1", "erased  0"]);
  timeline.setDraft("");
  assert.equal(timeline.getSnapshot().items, snapshot.items);
  socket.answer();
  const edit = await frame(90);
  socket.push([12], { timType: 90, ok: false, t2: edit.id, error: { code: 4105, info: "not yours" } });
  const reaction = await frame(90, undefined, 1);
  socket.push([90], own(reaction));
  assert.deepEqual([edit.id, edit.mid, reaction.id, (await frame(92)).mid], [+ids[0], 1, +ids[1], 3]);
  socket.push([12], { timType: 92, ok: true });
  const [{ item }] = await until(messenger.unsent, ({ length }) => length === 1);
  assert.deepEqual([item.change, item.replyTo, item.error], ["edit", 1, "not yours"]);
  assert.deepEqual(effects(timeline.getSnapshot()), ["sent text 1 0", "sent text 2 1", "erased  0", "failed new 0"]);
});

test("a rewind fails the queued changes, and drops a queued read position", async (context) => {
  const { storage } = await withChanges(context);
  const { messenger, socket, timeline, sent } = await open(context, storage);
  await until(timeline, ({ items }) => items.length === 3);
  await timeline.markRead();
  socket.answer(undefined, 7);
  await until(messenger.unsent, (all) => all.every(({ item }) => /may have lost/.test(item.error)));
  while ((await keys(storage, "read/")).length > 0) await tick();
  assert.deepEqual([sent(90), sent(92), requests(sent, "read"), messenger.unsent.getSnapshot().length], [[], [], [], 3]);
});

test("timelines are verified again 10 s after a rewind", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const { socket, timeline, deliver, respond } = await open(context, memoryStorage());
  socket.answer();
  socket.push([98], { event: { kind: "rewind", rewindEpoch: 7 } });
  await tick();
  timeline.subscribe(() => {});
  await respond("history", { messages: [{ message: wire(1) }] });
  await until(timeline, ({ isCurrent }) => isCurrent);
  // A node that has not noticed the rewind delivers a lost message and a lost erasure.
  deliver(wire(2));
  deliver({ ...wire(1), odType: 2 });
  await until(timeline, ({ items }) => items[0].state === "erased");
  context.mock.timers.tick(10_000);
  await respond("history", { messages: [{ message: wire(1) }] }, 1);
  assert.deepEqual(texts(await until(timeline, ({ isCurrent }) => isCurrent)), ["text 1"]);
});

test("a read position and a push registration wait for a login, also across a restart", async (context) => {
  const storage = await used(context);
  const first = await open(context, storage);
  await until(first.timeline, ({ items }) => items.length === 4);
  await Promise.all([first.timeline.markRead(), first.messenger.registerPush("fcm", "token")]);
  await first.messenger.close();
  const { messenger, socket, login, frame, respond } = await open(context, storage);
  const [{ unread, readMid }] = messenger.conversations.getSnapshot();
  socket.answer();
  assert.deepEqual([unread, readMid, (await frame(98, isOp("read"))).mid], [0, 3, 3]);
  await Promise.all([respond("read"), respond("registerPush")]);
  const refused = assert.rejects(messenger.registerPush("apns", "bad"), { code: 4104 });
  await Promise.all([refused, respond("registerPush", { error: { code: 4104 } }, 1)]);
  socket.drop();
  const second = on((await login())[0]);
  second.socket.answer();
  assert.equal((await second.frame(98, isOp("registerPush"))).address, "token");
  await Promise.all([messenger.unregisterPush(), second.respond("unregisterPush")]);
  assert.deepEqual([requests(second.sent, "read"), await keys(storage, "read/"), await keys(storage, "push")], [[], [], []]);
});

test("a suspended messenger connects only for a fetch, until it is resumed", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const storage = memoryStorage();
  const { messenger, socket, login, respond } = await open(context, storage);
  const state = () => messenger.status.getSnapshot().state;
  socket.answer();
  await respond("conversations");
  const closed = context.mock.method(socket, "close");
  await messenger.suspend();
  const next = login();
  messenger.client.reconnectNow();
  context.mock.timers.tick(30_000);
  await tick();
  assert.deepEqual([state(), closed.mock.calls[0].arguments], ["suspended", [4000]]);
  assert.equal(await Promise.race([next, tick().then(() => "no login")]), "no login");

  const late = messenger.fetch(5000);
  await next;
  context.mock.timers.tick(5000);
  assert.deepEqual([await late, state()], [false, "suspended"]);

  const fetched = messenger.fetch(5000);
  const woken = on((await login())[0]);
  woken.socket.on("sent", () => requests(woken.sent, "conversations").map(({ id }) => setImmediate(() => woken.socket.push([98], { id }))));
  woken.socket.answer();
  woken.deliver(wire(1));
  woken.socket.push([18], {});
  assert.deepEqual([await fetched, state(), (await keys(storage, "message/")).length, woken.sent(12).length], [true, "suspended", 1, 1]);

  messenger.resume();
  const [rejected] = await login();
  const failed = assert.rejects(messenger.fetch(5000), { code: 4102 });
  rejected.answer(4102);
  await failed;
});

test("peek returns the unread conversations that the storage lacks, beyond the pinned ones", async (context) => {
  const storage = await used(context);
  const entry = (peer, mid, fields) => ({ key: peer, peer, timestamp: 1, unread: 1, preview: wire(mid), ...fields });
  const pinned = Array.from({ length: 10 }, (_, index) => entry(`p${index}`, 1, { pinned: true, unread: 0 }));
  const options = (...bodies) => ({
    ...fakeServer(),
    storage: { read: storage.read },
    fetch: async () => new Response(await bodies.shift()),
  });
  const pages = [
    { conversations: pinned, more: true, token: "t" },
    { conversations: [entry("bob", 3), entry("carol", 9)] },
  ];
  const unread = await peek(options(...pages.map((page) => `b${JSON.stringify(page)}`)), 60_000);
  assert.deepEqual(unread.map(({ conversation }) => conversation), [{ account: "carol" }]);
  await assert.rejects(peek(options(""), 60_000), { kind: "unsupported" });
  await assert.rejects(peek(options("<html>"), 60_000), { kind: "disconnected" });
  await assert.rejects(peek(options('b{"error": {"code": 4115}}'), 60_000), { code: 4115 });
  await assert.rejects(peek(options(new Promise(() => {})), 1), { kind: "timeout" });
});

test("an encrypted storage holds no text, and tells a wrong key from damage", async (context) => {
  const [inner, key, entries] = [memoryStorage(), randomBytes(32), await (await used(context)).read("")];
  const storage = await encryptedStorage(inner, key);
  await storage.write(entries);
  const stored = await inner.read("");
  assert.deepEqual([await storage.read(""), /text \d|"draft"/.test(stored)], [entries, false]);
  await assert.rejects(open(context, await encryptedStorage(inner, randomBytes(32))), { reason: "wrongKey" });
  assert.deepEqual(await inner.read(""), stored);
  await inner.write([["list", new Map(stored).get("device")]]);
  const { messenger } = await open(context, storage);
  assert.deepEqual([messenger.status.getSnapshot().error.reason, messenger.unsent.getSnapshot().length], ["damaged", 1]);
  await assert.rejects(encryptedStorage(inner, randomBytes(16)), TypeError);
});

const FIXTURES = new URL("../../../../e2e/fixtures/", import.meta.url);

/** Checks a storage of e2e/fixtures/writers/typescript_store.mjs. */
async function checkReleased(context, storage, facts) {
  const uploads = [];
  const fetch = async (_, { method, body }) => {
    if (method === "PUT") uploads.push([...body]);
    return new Response("", { status: method === "PUT" ? 201 : 404 });
  };
  const { messenger, socket, frame, respond, sent } = await open(context, storage, { fetch });
  assert.deepEqual(texts({ items: await messenger.search("t") }), ["question", "regretted", "typo"]);
  const [{ conversation, preview }] = messenger.conversations.getSnapshot();
  assert.deepEqual([conversation, preview.text], [{ account: facts.uwe }, "with a file"]);
  const { items, draft } = await until(messenger.timeline(conversation), ({ items }) => items[0]?.mid);
  assert.deepEqual(texts({ items }), ["edited", undefined, "question", "refused", "queued", "with a file"]);
  assert.deepEqual([draft, messenger.status.getSnapshot().error], ["draft", undefined]);

  socket.push([12], { timType: 16, ok: true, n: facts.tina, t2: Number(facts.rewind_epoch ?? 0) });
  void respond("upload", { attachment: { id: "a", path: "/a", name: "notes.bin", size: 3 } });
  const [typo, regretted, question, refused, queued, file] = items;
  const revocation = frame(92).then(({ mid }) => {
    socket.push([12], { timType: 92, ok: true });
    return mid;
  });
  const mentions = facts.tina_mentions && { extend: { "tim.added_mentions": facts.tina_mentions } };
  const outbox = [
    { odType: 20, mid: typo.mid, dataString: "edited", ...mentions },
    { odType: 21, mid: question.mid, dataString: "👍" },
    { id: Number(queued.id), dataString: "queued", dataBinary: "AQI=", extend: { "tim.reply_to": `${question.mid}` } },
    { id: Number(file.id), dataString: "with a file", extend: { "tim.attachment": "a" } },
  ];
  for (const [index, expected] of outbox.entries()) {
    const message = await frame(90, undefined, index);
    assert.deepEqual(message, { ...message, ...expected, toTid: { node: facts.uwe } });
    socket.push([90], { mid: 100 + index, ...message, fromTid: { node: facts.tina } });
  }
  const [{ item }] = await until(messenger.unsent, ({ length }) => length === 1);
  assert.deepEqual([item.id, item.state, sent(90).length, uploads], [refused.id, "failed", 4, [[3, 4, 5]]]);
  assert.equal(await revocation, regretted.mid);
  assert.equal((await frame(98, ({ op }) => op === "read")).mid, question.mid);
  assert.equal((await frame(98, ({ op }) => op === "registerPush")).address, "device-token");
  // The same archives have a read position that also clears the mark.
  if (facts.tina_mentions) {
    await respond("read", {});
    assert.equal((await frame(98, ({ op }) => op === "preferences")).markedUnread, false);
  }
}

/** Checks the records that 0.5.0 has added, without a connection. */
async function checkReleasedSqlite(context, file, { uwe, xena, workshop: room }) {
  const { messenger } = await open(context, sqliteStorage(sqliteDatabase(file)), { durableEvents: true });
  const { message } = await messenger.nextEvent();
  const timeline = messenger.timeline({ room });
  const { draft, draftReplyTo } = await until(timeline, ({ items }) => items.length > 0);
  assert.deepEqual([message.text, draft, draftReplyTo], ["cached", "draft", message.mid]);
  assert.deepEqual([...(await timeline.download(message.mid))], [6, 7]);
  const stored = async (view) => (await until(view, ({ value }) => value)).value;
  assert.equal((await stored(messenger.profile(uwe))).nickName, "Uwe");
  assert.equal((await stored(messenger.room(room))).topic, "Workshop");
  assert.deepEqual(new Set(await stored(messenger.members(room))), new Set([uwe, xena]));
  await messenger.close();
}

test("a release's storage opens offline, and sends its outbox", { timeout: 120_000 }, async (context) => {
  // A release without the archive `apps` has the storages in `partners`.
  const archives = readdirSync(FIXTURES).flatMap(
    (release) => ["apps", "partners"].map((name) => new URL(`${release}/${name}.tar.gz`, FIXTURES)).find(existsSync) ?? [],
  );
  assert.notEqual(archives.length, 0);
  for (const archive of archives) {
    const directory = mkdtempSync(join(tmpdir(), "tim-released-"));
    context.after(() => rmSync(directory, { recursive: true }));
    execFileSync("tar", ["-xzf", fileURLToPath(archive), "-C", directory]);
    const read = (name) => readFileSync(join(directory, name), "utf8");
    const facts = Object.fromEntries(read("facts.txt").split("\n").map((line) => line.split(" ")));
    const [entries, plain, encrypted] = [JSON.parse(read("tina.json")), memoryStorage(), memoryStorage()];
    await Promise.all([plain.write(entries.plain), encrypted.write(entries.encrypted)]);
    await checkReleased(context, plain, facts);
    await checkReleased(context, await encryptedStorage(encrypted, new Uint8Array(32).fill(7)), facts);
    if (facts.xena) await checkReleasedSqlite(context, join(directory, "xena.db"), facts);
  }
});

test("one read event can carry several positions", async (context) => {
  const { messenger, socket } = await open(context, memoryStorage());
  const timeline = messenger.timeline({ room: "r" });
  socket.answer();
  socket.push([98], { event: { kind: "read", room: "r", receipts: [{ account: "a", mid: 1 }, { account: "b", mid: 2 }] } });
  assert.deepEqual((await until(timeline, ({ receipts }) => receipts.b)).receipts, { a: 1, b: 2 });
});

for (const [members, receiptsOnDemand, onOpening, onReconnect] of [[100, false, 1, 1], [500, false, 5, 0], [500, true, 0, 0]]) {
  test(`a reconnect takes at most 4 requests with ${members} members, receiptsOnDemand ${receiptsOnDemand}`, async (context) => {
    const { messenger, login, socket: first } = await open(context, memoryStorage(), { receiptsOnDemand });
    const serve = (socket) => {
      socket.on("sent", () => {
        const frame = socket.sent.at(-1);
        if (frame[0] !== (98 | 128)) return;
        const { id, op, token } = JSON.parse(frame.subarray(1));
        const page = Number(token ?? 0) + 1;
        const responses = {
          conversations: { token: "t", conversations: [{ key: "k", room: "r", timestamp: 1, members }] },
          receipts: { token: String(page), more: page * 100 < members, receipts: [{ account: `a${page}`, mid: 1 }] },
        };
        queueMicrotask(() => socket.push([98], { id, ...responses[op] }));
      });
      socket.answer();
    };
    const timeline = messenger.timeline({ room: "r" });
    const pages = async (socket) => {
      await until(timeline, ({ isCurrent }) => isCurrent);
      await tick();
      return on(socket).sent(98).filter((body) => JSON.parse(body).op === "receipts").length;
    };
    serve(first);
    await until(messenger.conversations, ({ length }) => length === 1);
    assert.equal(await pages(first), onOpening);
    const next = login();
    first.drop();
    messenger.resume();
    const [second] = await next;
    serve(second);
    assert.equal(await pages(second), onReconnect);
    assert.ok(second.sent.slice(1).length <= 4, String(second.sent));
    timeline.refresh();
    await until(timeline, ({ receipts }) => Object.keys(receipts).length === members / 100);
  });
}
