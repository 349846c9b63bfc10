import assert from "node:assert/strict";
import { test } from "node:test";
import { Messenger, memoryStorage } from "../dist/app/index.js";
import { isOp, on, requests, texts, tick, until } from "./fake_app.mjs";
import { fakeServer, setUp } from "./fake_server.mjs";

const ROOM = { room: "r" };
const DETAILS = { room: "r", name: "class", audience: "writers", viewers: 2, member: false };
const attended = (fields) => ({ attended: { ...DETAILS, ...fields } });
const refusal = (code, info) => ({ error: { code, info } });
const wire = (mid, fields) => ({
  ...{ msType: 3, odType: 1, id: mid, mid, timestamp: mid, dataString: `text ${mid}` },
  ...{ fromTid: { node: "bob" }, roomTid: { node: "r" }, ...fields },
});
const page = (...mids) => ({ messages: mids.map((mid) => ({ message: wire(mid) })) });
const operations = (sent) => sent(98).map((body) => JSON.parse(body).op);

/** Accepts a login. An empty account is a guest. */
function accept(socket, account) {
  socket.push([12], { timType: 16, ok: true, n: account || undefined });
  const broadcast = (message) => socket.push([90], message);
  return { ...on(socket), broadcast, event: (kind, fields) => socket.push([98], { event: { kind, ...ROOM, ...fields } }) };
}

/** Returns a messenger whose timeline shows the `first` page of an attended room. */
async function watching(context, { account = "me", first = page(2, 1), ...options } = {}) {
  const { login, ...connection } = fakeServer();
  const storage = memoryStorage();
  const messenger = await Messenger.open({ ...connection, storage, ...options });
  context.after(() => messenger.close());
  const timeline = messenger.attend("class");
  const unsubscribe = timeline.subscribe(() => {});
  const server = accept((await login())[0], account);
  if (account) await server.respond("conversations", { token: "t" });
  // A frame can precede the response.
  server.broadcast(wire(2));
  await server.respond("attend", attended());
  await server.respond("history", first);
  /** Unlike `until`, it leaves no subscriber behind. */
  const shows = (holds) =>
    new Promise((resolve) => {
      const check = () => {
        if (!holds(timeline.getSnapshot())) return;
        resolve(timeline.getSnapshot());
        stop();
      };
      const stop = timeline.subscribe(check);
      check();
    });
  await shows(({ isCurrent }) => isCurrent);
  const reconnect = async (from) => {
    const again = login();
    from.socket.drop();
    return accept((await again)[0], account);
  };
  return { messenger, storage, timeline, server, shows, unsubscribe, reconnect };
}

test("a client attends, gets the room's events in order, and stops", async (context) => {
  const { client, login } = setUp(context, { extensions: true });
  const events = [];
  for (const name of ["message", "viewers", "lagged", "attendanceEnded"]) {
    client.on(name, (value) => events.push([name, value.text ?? value]));
  }
  void client.connect();
  const server = accept((await login())[0], "me");
  const [room] = await Promise.all([client.attend({ name: "class" }), server.respond("attend", attended({ kind: 7 }))]);
  assert.deepEqual(room, { ...DETAILS, kind: "7" });
  const named = server.respond("authors", { authors: [{ account: "bob", nickName: "Bob" }] });
  assert.deepEqual([...(await Promise.all([client.authors("r", ["bob"]), named]))[0]], [["bob", { nickName: "Bob" }]]);
  server.broadcast(wire(1));
  server.event("viewers", { viewers: 3 });
  server.event("lagged");
  server.event("attendanceEnded", { reason: "banned" });
  await Promise.all([client.stopAttending("r"), server.respond("stopAttending", {}), tick()]);
  assert.deepEqual(events, [
    ["message", "text 1"],
    ["viewers", { ...ROOM, viewers: 3 }],
    ["lagged", ROOM],
    ["attendanceEnded", { ...ROOM, reason: "banned" }],
  ]);
  assert.deepEqual(
    server.sent(98).map((body) => JSON.parse(body)),
    [
      { id: 1, op: "attend", name: "class" },
      { id: 2, op: "authors", room: "r", accounts: ["bob"] },
      { id: 3, op: "stopAttending", room: "r" },
    ],
  );
});

test("a watched room is a timeline, and is neither stored, listed nor marked as read", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const { messenger, storage, timeline, server, shows } = await watching(context, { durableEvents: true });
  await server.respond("authors", { authors: [{ account: "bob", nickName: "Bob" }] });
  server.broadcast(wire(3));
  server.broadcast(wire(1, { odType: 2, id: 11, fromTid: { node: "|system" } }));
  server.broadcast(wire(2, { odType: 20, id: 12, dataString: "edited" }));
  server.broadcast(wire(3, { odType: 21, id: 13, dataString: "+1" }));
  server.event("viewers", { viewers: 9 });
  server.event("changed");
  await server.respond("attend", attended({ viewers: 9, topic: "Fractions" }), 1);
  const id = await timeline.send("mine");
  await server.frame(90);
  server.broadcast(wire(4, { id: Number(id), fromTid: { node: "me" }, dataString: "mine" }));
  const state = await shows(({ items }) => items.at(-1).mid === 4);
  assert.deepEqual(texts(state), [undefined, "edited", "text 3", "mine"]);
  assert.equal(state.items[2].reactions[0].text, "+1");
  assert.deepEqual([state.viewers, state.room.topic, state.isReadOnly], [9, "Fractions", false]);
  assert.deepEqual(state.authors, { bob: { nickName: "Bob" } });
  timeline.setDraft("draft");
  timeline.sendTyping();
  await timeline.markRead();

  // A sync that any of this had scheduled would be due by now.
  context.mock.timers.tick(900);
  await tick();
  assert.deepEqual(operations(server.sent).sort(), ["attend", "attend", "authors", "conversations", "history"]);
  assert.deepEqual(messenger.conversations.getSnapshot(), []);
  await messenger.close();
  const kinds = (await storage.read("")).map(([key]) => key.split("/")[0]);
  assert.deepEqual([...new Set(kinds)].sort(), ["device", "list"]);
});

test("a guest sends only what it may, and cannot write", async (context) => {
  const fetched = [];
  const fetch = async (url) => void fetched.push(url);
  const { messenger, timeline, server, shows } = await watching(context, { account: "", fetch });
  server.broadcast(wire(3));
  const state = await shows(({ items }) => items.length === 3);
  await assert.rejects(timeline.send("hello"), { timCode: "TIM-P245" });
  await assert.rejects(timeline.react(3, "+1"), { timCode: "TIM-P245" });
  assert.deepEqual([state.viewers, state.isReadOnly, fetched], [2, true, []]);
  assert.deepEqual(operations(server.sent), ["attend", "history", "authors"]);
  assert.equal(server.socket.sent.length, 4);
  assert.equal(messenger.status.getSnapshot().error, undefined);
});

test("the window is bounded, and only the newest page is loaded after a lag", async (context) => {
  const { server, shows } = await watching(context, { messagesMax: 4, pageMessages: 2 });
  for (let mid = 3; mid <= 20; mid++) server.broadcast(wire(mid));
  assert.equal((await shows(({ items }) => items.at(-1).mid === 20)).items.length, 4);
  server.event("lagged");
  await server.respond("attend", attended(), 1);
  await server.frame(98, isOp("history"), 1);
  // The page predates this revoke.
  server.broadcast(wire(30, { odType: 2, id: 99, fromTid: { node: "|system" } }));
  await tick();
  await server.respond("history", { ...page(31, 30), more: true }, 1);
  assert.deepEqual(texts(await shows(({ isCurrent }) => isCurrent)), [undefined, "text 31"]);
  assert.deepEqual(requests(server.sent, "history").map(({ mid }) => mid), [undefined, undefined]);
});

test("after a reconnect, it attends before it resends, and loads the newest page", async (context) => {
  const { timeline, server, shows, reconnect } = await watching(context);
  await timeline.send("mine");
  const { id } = await server.frame(90);
  const next = await reconnect(server);
  const order = next.socket.sent.slice(2).map((frame) => JSON.parse(frame.subarray(1)).op ?? "message");
  assert.equal(order[0], "attend");
  assert.ok(order.includes("message"));
  await next.respond("attend", attended());
  next.broadcast(wire(6, { id, fromTid: { node: "me" }, dataString: "mine" }));
  await next.respond("attend", attended(), 1);
  const mine = { message: wire(6, { id, fromTid: { node: "me" }, dataString: "mine" }) };
  const isNewest = ({ op, mid }) => op === "history" && mid === undefined;
  next.socket.push([98], { id: (await next.frame(98, isNewest)).id, messages: [mine, ...page(5).messages] });
  assert.deepEqual(texts(await shows(({ isCurrent }) => isCurrent)), ["text 5", "mine"]);
});

test("the messages stay across a reconnect, until the newest page replaces them", async (context) => {
  const { timeline, server, shows, reconnect } = await watching(context, { account: "", pageMessages: 2 });
  await server.respond("authors", { authors: [{ account: "bob" }] });
  server.broadcast(wire(3));
  const { items } = await shows(({ items }) => items.length === 3);
  const shown = new Set();
  timeline.subscribe(() => shown.add(texts(timeline.getSnapshot()).join()));
  const next = await reconnect(server);
  await next.respond("attend", attended());
  await next.frame(98, isOp("history"));
  assert.equal(timeline.getSnapshot().isCurrent, false);
  // Message 1 may have been revoked too.
  await next.respond("history", { ...page(4, 2), more: true });
  const state = await shows(({ isCurrent }) => isCurrent);
  await tick();
  assert.deepEqual([...shown], ["text 1,text 2,text 3", "text 2,text 4"]);
  assert.deepEqual([state.items[0].key, state.hasOlder], [items[1].key, true]);
  assert.equal(requests(next.sent, "history").length, 1);
});

test("a counted reaction is not listed too, and the shared page brings its new count", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const counted = (...moreReactions) => ({ messages: [{ message: wire(2), moreReactions }], more: true });
  const count = (text, count) => ({ text, count });
  const { timeline, server, shows } = await watching(context, { first: counted(count("+1", 40)), pageMessages: 1 });
  const react = (node, id) => server.broadcast(wire(2, { odType: 21, id, fromTid: { node }, dataString: "-1" }));
  const ranges = () => requests(server.sent, "history").map(({ mid, limit }) => [mid, limit]);
  react("carol", 11);
  react("dave", 12);
  await tick();
  assert.deepEqual(timeline.getSnapshot().items[0].reactions, []);
  context.mock.timers.tick(5000);
  await server.respond("history", counted(count("+1", 38), count("-1", 2)), 1);
  await shows(({ items }) => items[0].moreReactions[0].count === 38);

  await timeline.react(2, "-1");
  react("me", (await server.frame(90)).id);
  await server.respond("history", counted(count("+1", 37), count("-1", 3)), 2);
  const { items } = await shows(({ items }) => items[0].moreReactions[0].count === 37);
  assert.deepEqual(items[0].reactions, []);

  for (let mid = 3; mid <= 102; mid++) server.broadcast(wire(mid));
  react("erin", 200);
  await tick();
  context.mock.timers.tick(5000);
  await tick();
  assert.deepEqual(ranges(), [[undefined, 1], [undefined, 11], [3, 1]]);
});

test("an outage is retried, while a ban or a refusal ends the attendance until a refresh", async (context) => {
  const { timeline, server, shows, reconnect } = await watching(context);
  server.event("attendanceEnded", { reason: "unavailable" });
  await server.respond("attend", refusal(5104, "overloaded"), 1);
  assert.equal((await shows(({ error }) => error)).ended, undefined);
  await server.respond("attend", attended(), 2);
  await server.respond("history", page(3), 1);
  await shows(({ isCurrent, error }) => isCurrent && !error);

  server.event("attendanceEnded", { reason: "banned" });
  const state = await shows(({ ended }) => ended);
  assert.deepEqual([state.ended, state.isReadOnly, state.isLoading, texts(state)], ["banned", true, false, ["text 3"]]);
  await timeline.send("late");
  server.socket.push([12], { timType: 90, t2: (await server.frame(90)).id, ...refusal(4105, "no member") });
  await shows(({ items }) => items.at(-1).state === "failed");
  const next = await reconnect(server);
  await tick();
  assert.deepEqual(requests(next.sent, "attend"), []);
  for (const [index, [code, reason]] of [["TIM-P246", "withdrawn"], ["TIM-P245", "TIM-P245"]].entries()) {
    timeline.refresh();
    await next.respond("attend", refusal(4105, `${code} refused`), index);
    assert.equal((await shows(({ ended }) => ended)).ended, reason);
  }
});

test("it stops attending once it has no subscriber and nothing to send", async (context) => {
  const { timeline, server, shows, unsubscribe } = await watching(context);
  const id = await timeline.send("mine");
  await server.frame(90);
  unsubscribe();
  await tick();
  assert.deepEqual(requests(server.sent, "stopAttending"), []);
  server.broadcast(wire(3, { id: Number(id), fromTid: { node: "me" } }));
  await server.frame(98, isOp("stopAttending"));
  await tick();
  assert.deepEqual(timeline.getSnapshot().items, []);

  timeline.subscribe(() => {});
  await tick();
  assert.equal(requests(server.sent, "attend").length, 1);
  await server.respond("stopAttending", {});
  await server.respond("attend", attended(), 1);
  await server.respond("history", page(3), 1);
  assert.deepEqual(texts(await shows(({ isCurrent }) => isCurrent)), ["text 3"]);
});

test("a watcher who becomes a member stores the room's deliveries from the first one", async (context) => {
  const { messenger, storage, server, shows } = await watching(context);
  server.broadcast(wire(3));
  server.deliver(wire(4));
  await shows(({ items }) => items.length === 4);
  await server.respond("conversations", { conversations: [{ key: "k", ...ROOM, timestamp: 1, preview: wire(4) }] }, 1);
  await until(messenger.conversations, ({ length }) => length === 1);
  const stored = (await storage.read("")).map(([, value]) => value).join();
  assert.deepEqual([stored.includes("text 3"), stored.includes("text 4")], [false, true]);
});

test("a watcher with encryption sends without asking for the room's keys", async (context) => {
  const encryption = { load: async () => undefined, save: async () => true };
  const { timeline, server } = await watching(context, { encryption });
  await timeline.send("mine");
  assert.equal((await server.frame(90)).dataString, "mine");
  assert.deepEqual(requests(server.sent, "conversationKeys"), []);
});

test("an end that overtakes the response to attend ends the attendance", async (context) => {
  const { messenger, timeline, server, shows } = await watching(context, { account: "" });
  const other = messenger.attend("other");
  other.subscribe(() => {});
  server.event("lagged");
  await server.frame(98, isOp("attend"), 2);
  server.event("attendanceEnded", { reason: "banned" });
  server.event("attendanceEnded", { room: "o", reason: "withdrawn" });
  await shows(({ ended }) => ended);
  await tick();
  await server.respond("attend", attended({ room: "o", name: "other" }), 1);
  await server.respond("attend", attended(), 2);
  await until(other, ({ room }) => room);
  await tick();
  const ends = [timeline, other].map((each) => each.getSnapshot()).map(({ ended, error }) => [ended, error]);
  assert.deepEqual(ends, [["banned", undefined], ["withdrawn", undefined]]);
  assert.equal(requests(server.sent, "history").length, 1);
});
