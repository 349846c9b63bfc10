import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { deleteMailboxes, MailboxConnections } from "../dist/mailbox_connections.js";

const HOME = "wss://home.test/tim";
const PEER = "wss://peer.test/tim";
const UNREACHABLE = { kind: "disconnected", reason: "mailboxesUnreachable" };

/** Returns connections on fake sockets and a fake clock. */
function setUp(context) {
  const [sockets, interrupted, clock] = [[], [], { now: 0, timers: new Set() }];
  context.mock.method(performance, "now", () => clock.now);
  context.mock.method(globalThis, "clearTimeout", (timer) => clock.timers.delete(timer));
  context.mock.method(globalThis, "setTimeout", (run, delay) => {
    const timer = { run, at: clock.now + delay };
    clock.timers.add(timer);
    return timer;
  });
  /** Runs the next timer, and returns its delay. */
  function nextTimer() {
    const [timer] = [...clock.timers].sort((one, other) => one.at - other.at);
    const delay = timer.at - clock.now;
    clock.now = timer.at;
    clock.timers.delete(timer);
    timer.run();
    return delay;
  }
  class WebSocket extends EventEmitter {
    sent = [];
    addEventListener = this.on;
    constructor() {
      super();
      sockets.push(this);
    }
    send(frame) {
      this.sent.push(JSON.parse(Buffer.from(frame.subarray(1)).toString() || "{}"));
    }
    close() {
      this.isClosed = true;
    }
    push(text) {
      this.emit("message", { data: Uint8Array.from(Buffer.from(`b${text}`)).buffer });
    }
    answer(fields) {
      this.push(JSON.stringify({ id: this.sent.at(-1).id, ...fields }));
    }
    greet(nonce) {
      this.emit("open");
      this.answer({ mailboxInfo: { nonce } });
    }
  }
  const listener = { url: () => HOME, pushed() {}, interrupted: (url) => interrupted.push(url) };
  const connections = new MailboxConnections(WebSocket, listener);
  return { connections, WebSocket, sockets, interrupted, clock, nextTimer };
}

test("a lost connection fails fast, backs off up to 30 s, and has its mailboxes fetched again", async (context) => {
  const { connections, sockets, interrupted, nextTimer } = setUp(context);
  const connection = connections.to(PEER);
  const nonce = async () => JSON.parse(await connection.info()).mailboxInfo.nonce;
  sockets[0].greet("first");
  assert.equal(await nonce(), "first");
  const fetch = connection.call({ op: "fetch" });
  const delays = [];
  for (let attempt = 0; attempt < 12; attempt++) {
    sockets.at(-1).emit("close", { code: 1006 });
    delays.push(nextTimer());
    await assert.rejects(attempt === 0 ? fetch : nonce(), UNREACHABLE);
  }
  assert.ok(delays[0] <= 100 && delays.at(-1) >= 15_000 && Math.max(...delays) <= 30_001, `${delays}`);
  sockets.at(-1).greet("second");
  assert.deepEqual([await nonce(), sockets.length, interrupted], ["second", 13, [PEER, PEER]]);
});

test("silence, a malformed frame or an oversized one ends the connection", async (context) => {
  const { connections, sockets, nextTimer } = setUp(context);
  const large = JSON.stringify({ padding: "x".repeat(1 << 20) });
  for (const [index, fault] of [nextTimer, () => sockets[1].push("{"), () => sockets[2].push(large)].entries()) {
    const connecting = connections.to(PEER).connect();
    sockets[index].greet("nonce");
    await connecting;
    const put = connections.to(PEER).call({ op: "put" });
    fault();
    assert.ok(sockets[index].isClosed);
    await assert.rejects(put, UNREACHABLE);
  }
});

test("a cluster that stays down and is not needed is given up", (context) => {
  const { connections, clock, nextTimer } = setUp(context);
  connections.to(PEER);
  for (let timers = 0; timers < 100 && clock.timers.size > 0; timers++) nextTimer();
  assert.equal(clock.timers.size, 0);
});

test("a contact's URL cannot drop TLS, and connections are limited", (context) => {
  const { connections, sockets, clock } = setUp(context);
  assert.throws(() => connections.to("ws://peer.test/tim"), { reason: "insecureUrl" });
  for (let index = 0; index <= 64; index++) connections.to(`${PEER}${index}`);
  assert.deepEqual([sockets[0].isClosed, sockets.filter(({ isClosed }) => !isClosed).length], [true, 64]);
  connections.close();
  assert.deepEqual([clock.timers.size, sockets.every(({ isClosed }) => isClosed)], [0, true]);
});

test("the device waits 500 ms for a contact's cluster, and a retry gets the late response", async (context) => {
  const { connections, sockets, interrupted, nextTimer } = setUp(context);
  const put = (key) => connections.put(PEER, key, { op: "put" });
  const isLate = (call, waitMs) => {
    assert.equal(nextTimer(), waitMs);
    return assert.rejects(call, UNREACHABLE);
  };
  await isLate(connections.info(PEER), 500);
  sockets[0].greet("nonce");
  await setImmediate();
  await isLate(put("one"), 500);
  await isLate(put("one"), 0);
  assert.deepEqual(interrupted.splice(0), [PEER]);
  sockets[0].answer({ late: true });
  await setImmediate();
  assert.ok(interrupted.includes(PEER) && (await put("one")).late);
  assert.equal(sockets[0].sent.filter(({ op }) => op === "put").length, 1);
  await isLate(put("one"), 500);
});

test("deleting mailboxes ends after 15 s, and names the clusters that have not confirmed", async (context) => {
  const { WebSocket, sockets, clock, nextTimer } = setUp(context);
  const requests = Array(17).fill('{"op":"deleteMailbox"}');
  const run = async (operation) => (operation === "privateClusters" ? [PEER, HOME] : [...requests]);
  const deleting = deleteMailboxes({ run }, WebSocket, HOME);
  const respond = async (socket, fields) => {
    await setImmediate();
    for (const { id } of socket.sent.splice(1)) socket.push(JSON.stringify({ id, ...fields }));
    await setImmediate();
  };
  await setImmediate();
  const [peer, home] = sockets;
  for (const socket of sockets) socket.greet("nonce");
  await respond(home, {});
  await respond(home, { error: { code: 4108 } });
  clock.now = 9000;
  await respond(peer, {});
  nextTimer();
  await assert.rejects(deleting, { message: `no confirmation from ${PEER}` });
  assert.deepEqual([clock.now, clock.timers.size, peer.isClosed, home.isClosed], [15_000, 0, true, true]);
});
