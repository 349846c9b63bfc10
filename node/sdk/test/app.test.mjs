// The app layer's use of its storage, on fake sockets. e2e/browser/sdk/app.spec.ts runs it against real nodes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Messenger, memoryStorage } from "../dist/app/index.js";
import { fakeServer } from "./fake_server.mjs";

const BOB = { account: "bob" };
const wire = (mid) => ({ msType: 2, odType: 1, id: mid, mid, fromTid: { node: "bob" }, dataString: `text ${mid}` });
const texts = ({ items }) => items.map(({ text }) => text);
const keys = async (storage, prefix) => (await storage.read(prefix)).map(([key]) => key);
const tick = () => new Promise(setImmediate);

const until = ({ subscribe, getSnapshot }, holds) =>
  new Promise((resolve) => {
    const check = () => holds(getSnapshot()) && resolve(getSnapshot());
    subscribe(check);
    check();
  });

/** A storage whose `gate` can delay or fail the writes that add data. */
function gatedStorage() {
  const { read, write } = memoryStorage();
  const storage = {
    read,
    async write(changes) {
      if (changes.some(([, value]) => value !== undefined)) await storage.gate?.();
      return write(changes);
    },
  };
  return storage;
}
const full = () => Promise.reject(Object.assign(new Error(), { name: "QuotaExceededError" }));

async function open(context, storage, options) {
  const { login, ...connection } = fakeServer();
  const messenger = await Messenger.open({ ...connection, storage, ...options });
  context.after(() => messenger.close());
  const [socket] = await login();
  const sent = (command) => socket.sent.filter(([first]) => first === (command | 128)).map((frame) => frame.subarray(1));
  /** Waits for the nth frame of a command that `matches`. */
  const frame = async (command, matches = () => true, index = 0) => {
    const all = () => sent(command).map((body) => JSON.parse(body)).filter(matches);
    while (!all()[index]) await once(socket, "sent");
    return all()[index];
  };
  return {
    messenger,
    socket,
    sent,
    frame,
    timeline: messenger.timeline(BOB),
    deliver: (message) => socket.push([218, 0, 0, 0, 7], message),
    respond: async (op, response, index) =>
      socket.push([98], { ...response, id: (await frame(98, (request) => request.op === op, index)).id }),
  };
}

/** Returns a storage with the messages 1 to 3, and an unsent reply. */
async function used(context) {
  const storage = gatedStorage();
  const { messenger, socket, timeline, deliver, respond } = await open(context, storage);
  socket.answer();
  const preview = { ...wire(1), extend: { "tim.revision": "a" } };
  await respond("conversations", { token: "t", conversations: [{ key: "k", peer: "bob", timestamp: 1, preview }] });
  await until(messenger.conversations, ({ length }) => length === 1);
  for (const mid of [1, 2, 3]) deliver(wire(mid));
  await until(timeline, ({ items }) => items.length === 3);
  await timeline.send({ text: "unsent", replyTo: 3, data: Buffer.of(1, 2) });
  timeline.setDraft("draft");
  await messenger.close();
  return storage;
}

test("it opens without a network, with its list, messages, draft and outbox", async (context) => {
  const { messenger, timeline, socket, frame } = await open(context, await used(context));
  const [{ preview, unread }] = messenger.conversations.getSnapshot();
  assert.deepEqual([preview.text, unread, messenger.status.getSnapshot().account], ["text 3", 2, "me"]);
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
  const entry = (extend, fields) => ({
    conversations: [{ key: "k", peer: "bob", timestamp: 1, preview: { ...wire(3), extend }, ...fields }],
  });
  const REVISION = { "tim.revision": "a" };
  const FAILURE = { error: { code: 5103 } };
  for (const [response, expected, history] of [
    [entry(REVISION), "123"],
    [entry(undefined), "123"],
    [entry({ ...REVISION, "tim.expired_mid": "2" }), "3"],
    [entry(REVISION, { clearedMid: 1 }), "23"],
    [entry({ "tim.revision": "b" }), "2", { messages: [{ message: wire(2) }], more: true }],
    [entry({ "tim.revision": "b" }), "", FAILURE],
    [entry(undefined, { preview: undefined }), "", {}],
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
