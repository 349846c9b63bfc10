import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Inbox } from "../dist/inbox.js";
import { loadModule } from "../dist/wasm.js";
import { setUp } from "./fake_server.mjs";

const A = { account: "a" };
const OUTDATED = { kind: "rejected", reason: "rewind", temporary: false };
const settled = () => new Promise(setImmediate);
const rewind = (socket, rewindEpoch = 7) => socket.push([98], { event: { kind: "rewind", rewindEpoch } });
const deliver = (socket, fields) => socket.push([218, 0, 0, 0, 1], { msType: 2, odType: 1, fromTid: { node: "a" }, ...fields });
const payloads = ({ sent }) => sent.slice(1).flatMap((frame) => (frame[1] === 0x7b ? JSON.parse(frame.subarray(1)) : []));
const requests = (socket, op) => payloads(socket).filter((payload) => payload.op === op);
const respond = (socket, op, fields) => socket.push([98], { id: requests(socket, op).at(-1).id, ...fields });
const item = (peer, mid, fields) => ({ key: peer, peer, timestamp: 0, preview: { mid }, ...fields });

/** Returns a client that is logged in at `epoch`, on a clock that only `advance` moves. */
async function online(context, options, epoch) {
  let now = 0;
  const timers = new Set();
  context.mock.method(performance, "now", () => now);
  context.mock.method(globalThis, "setTimeout", (run, delay = 0) => {
    const timer = { run, at: now + delay };
    timers.add(timer);
    return timer;
  });
  context.mock.method(globalThis, "clearTimeout", (timer) => timers.delete(timer));
  /** Runs the next timer, unless it is further away than `limit`. */
  const advance = async (limit = Infinity) => {
    const [timer] = [...timers].filter(({ at }) => at <= now + limit).sort((one, other) => one.at - other.at);
    now = timer?.at ?? now + limit;
    if (timers.delete(timer)) timer.run();
    await settled();
  };
  const { client, login } = setUp(context, { extensions: true, ...options });
  const log = [];
  client.on("rewind", ({ epoch }) => log.push(`rewind ${epoch}`));
  client.on("error", ({ message }) => log.push(message));
  void client.connect();
  const [socket] = await login();
  socket.answer(undefined, epoch);
  await settled();
  const reconnect = async (lost) => {
    const next = login();
    lost.drop();
    client.reconnectNow();
    return (await next)[0];
  };
  return { client, socket, log, login, advance, reconnect };
}

test("each change of the rewind epoch is one event, at a login or while connected", async (context) => {
  const { client, socket, log, reconnect } = await online(context, {}, 5);
  for (const epoch of [5, 6, 6]) rewind(socket, epoch);
  let current = socket;
  for (const epoch of [6, 7, undefined]) {
    current = await reconnect(current);
    current.answer(undefined, epoch);
    await settled();
  }
  assert.deepEqual([log, client.rewindEpoch], [["rewind 6", "rewind 7", "rewind 0"], 0]);
});

test("a client outlasts an outage of minutes, and continues on the restored cluster", async (context) => {
  let issued = 0;
  const { client, socket, log, login, advance } = await online(context, { credentials: { token: () => `${++issued}` } });
  const retry = async (failed, fail) => {
    const next = login();
    fail(failed);
    await advance();
    return (await next)[0];
  };
  let current = socket;
  while (performance.now() < 600_000) current = await retry(current, (each) => each.drop());
  // The database is not ready, and then it does not know the token.
  for (const code of [5103, 4115]) current = await retry(current, (each) => each.answer(code));
  current.answer(undefined, 7);
  await settled();
  assert.deepEqual([client.state, issued, log], ["online", 2, ["rewind 7"]]);
});

test("pending calls with a mid fail after a rewind, and other messages are resent", async (context) => {
  const encryption = { load: async () => undefined };
  for (const options of [{}, { sync: true, device: { id: "phone" }, encryption }]) {
    const { client, socket, reconnect } = await online(context, options);
    // With encryption, messages wait in front of the outbox.
    if (options.sync) respond(socket, "conversations", { conversations: [item("a", 5)], token: "1" });
    await settled();
    const outdated = [
      client.edit(A, 5, "in flight"),
      client.react(A, 5, "x"),
      client.send(A, { text: "reply", replyTo: 5 }),
      client.startMessage(A, { replyTo: 5 }),
      client.markRead(A, 5),
      client.pinMessage(A, 5),
      client.clearHistory(A, 5),
      client.historyPage(A, { after: 5 }),
      client.download(A, 5),
      client.forward(A, 5, A),
    ];
    client.send(A, "kept").catch(() => {});
    await settled();
    const next = await reconnect(socket);
    outdated.push(client.revoke(A, 5), client.burn(A, 5));
    const results = outdated.map((call) => assert.rejects(call, OUTDATED));
    next.answer(undefined, 7);
    await settled();
    const sent = payloads(next).filter(({ op }) => op !== "conversations");
    assert.deepEqual(sent.map(({ dataString }) => dataString), ["kept"]);
    await Promise.all(results);
    client.close();
  }
});

test("a change that is in flight at a rewind keeps its own result", async (context) => {
  const { client, socket } = await online(context);
  const [revoked, removed] = [client.revoke(A, 5), client.removeFriend("a")];
  rewind(socket);
  assert.equal(payloads(socket).length, 1);
  for (const timType of [92, 41]) socket.push([12], { timType, ok: true });
  await Promise.all([revoked, removed]);
});

test("the event follows earlier deliveries, whose handlers cannot use their mid", async (context) => {
  const { client, socket, log } = await online(context);
  client.on("message", ({ mid }) => client.markRead(A, mid).catch(({ reason }) => log.push(`${mid} ${reason}`)));
  client.on("rewind", () => void client.markRead(A, 1).catch(() => {}));
  deliver(socket, { id: 1, mid: 5 });
  rewind(socket);
  await settled();
  assert.deepEqual([log, requests(socket, "read").map(({ mid }) => mid)], [["5 rewind", "rewind 7"], [1]]);
});

test("a full backlog does not drop the event", async (context) => {
  const { socket, log } = await online(context);
  for (let count = 0; count < 10_000; count++) socket.push([18], {});
  rewind(socket);
  await settled();
  assert.deepEqual(log, ["rewind 7"]);
});

test("after a rewind, only a redelivery is a duplicate", async () => {
  const handled = [];
  const inbox = new Inbox(async ([, value]) => handled.push(value), assert.fail);
  const push = (key, timestamp) => inbox.push([{ key, timestamp, event: ["message", `${key} ${timestamp}`] }], () => {});
  for (const key of ["kept", "lost"]) push(key, 1);
  inbox.push([{ event: ["rewind", "rewind"] }], () => {});
  push("kept", 1);
  for (const timestamp of [2, 3]) push("lost", timestamp);
  await settled();
  assert.deepEqual(handled, ["kept 1", "lost 1", "rewind", "lost 2"]);
});

test("the list drops its positions, predictions and token before the event, and then the lost conversations", async (context) => {
  const { client, socket } = await online(context, { sync: true });
  const shown = () => client.conversations.map(({ key, preview, unread, readMid, clearedMid }) => [key, preview?.mid, unread, readMid, clearedMid].join());
  const before = item("a", 9, { readMid: 8, clearedMid: 7, unread: 1 });
  respond(socket, "conversations", { conversations: [before, item("b", 1)], token: "old" });
  deliver(socket, { id: 1, mid: 10 });
  const synced = client.syncConversations();
  await settled();
  const atEvent = new Promise((resolve) => client.on("rewind", () => resolve([shown(), client.exportConversations()])));
  rewind(socket);
  const saved = { version: 1, account: "me", token: undefined, items: [], rewindEpoch: 7 };
  assert.deepEqual(await atEvent, [["a,,0,0,0", "b,,0,0,0"], saved]);
  respond(socket, "conversations", { conversations: [before], token: "outdated" });
  await settled();
  assert.equal(requests(socket, "conversations").at(-1).token, undefined);
  respond(socket, "conversations", { conversations: [item("a", 3, { readMid: 2, unread: 1 })], token: "new" });
  await synced;
  assert.deepEqual(shown(), ["a,3,1,2,0"]);
});

test("a saved list holds only in its own rewind epoch", async (context) => {
  for (const [rewindEpoch, token, events] of [[7, "old", []], [6, undefined, ["rewind 7"]], [undefined, undefined, ["rewind 7"]]]) {
    const sync = { version: 1, account: "me", token: "old", items: [item("a", 9)], rewindEpoch };
    const { client, socket, log } = await online(context, { sync }, 7);
    assert.deepEqual([requests(socket, "conversations")[0].token, log], [token, events]);
    client.close();
  }
});

test("the last accepted change of the push registration is repeated after a rewind", async (context) => {
  const { client, socket, log, advance } = await online(context);
  const answer = async (op, code) => {
    await settled();
    respond(socket, op, code && { error: { code, info: `error ${code}` } });
    await settled();
  };
  await Promise.all([client.registerPush("web", "good"), answer("registerPush")]);
  await Promise.all([assert.rejects(client.registerPush("web", "bad")), answer("registerPush", 4104)]);
  rewind(socket, 7);
  for (const code of [5103, 4107]) {
    await answer("registerPush", code);
    await advance(5000);
  }
  await Promise.all([client.unregisterPush(), answer("unregisterPush")]);
  rewind(socket, 8);
  await settled();
  assert.deepEqual(payloads(socket).map(({ address = "none" }) => address), ["good", "bad", "good", "good", "none", "none"]);
  assert.deepEqual(log, ["rewind 7", "error 4107", "rewind 8"]);
});

test("the device is repaired until it succeeds, and a failure is reported once", { skip: !globalThis.crypto }, async (context) => {
  const { Device } = await loadModule();
  let state;
  const save = async (_, next) => {
    state = next;
    return true;
  };
  const { client, socket, log, advance } = await online(context, { device: { id: "phone" }, encryption: { load: async () => state, save } });
  const created = client.encryption.create(await client.encryption.generateRecoveryKey(), "phone");
  for (const op of ["keys", "putKeys"]) {
    while (requests(socket, op).length === 0) await once(socket, "sent");
    respond(socket, op, op === "putKeys" ? { token: "1" } : { records: [] });
  }
  await created;
  let attempts = 0;
  Device.prototype.rewound = async () => {
    if (++attempts < 3) throw JSON.stringify({ reason: "outdatedRecord", message: "failed", code: null });
    return '"ready"';
  };
  rewind(socket);
  await settled();
  for (let count = 0; count < 4; count++) await advance(2000);
  assert.deepEqual([attempts, log], [3, ["rewind 7", "failed"]]);
});
