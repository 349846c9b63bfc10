import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { MailboxConnections } from "../dist/mailbox_connections.js";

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
  const listener = { url: () => "wss://home.test/tim", pushed() {}, interrupted: (url) => interrupted.push(url) };
  return { connections: new MailboxConnections(WebSocket, listener), sockets, interrupted, clock, nextTimer };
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
