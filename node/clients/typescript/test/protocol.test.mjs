import assert from "node:assert/strict";
import { test } from "node:test";
import { retryTimeMs } from "../dist/backoff.js";
import { Failover } from "../dist/failover.js";
import { Inbox, identity } from "../dist/inbox.js";
import { fromExtend } from "../dist/model.js";
import { Outbox } from "../dist/outbox.js";
import { decode, fromBase64, toBase64 } from "../dist/wire.js";

const json = (text) => decode(Uint8Array.from([90, ...Buffer.from(text)])).payload;
const settled = () => new Promise(setImmediate);

test("64-bit integers keep every digit, and strings stay unchanged", () => {
  const text = 'a\\" 9223372036854775807 \\';
  const payload = json(`{"s":${JSON.stringify(text)},"id":-9223372036854775807,"t":9007199254740993,"mid":9007199254740991}`);
  assert.deepEqual(payload, { s: text, id: "-9223372036854775807", t: "9007199254740993", mid: 9007199254740991 });
});

test("any string survives decoding", () => {
  const pieces = ['"', "\\", "12345678901234567890", "-", ":", ",", "\n", "é", ".", "e"];
  for (let seed = 0; seed < 10_000; seed++) {
    const text = [...String(seed)].map((digit) => pieces[digit]).join("");
    const payload = json(`{"text":${JSON.stringify(text)},"id":1234567890123456789}`);
    assert.deepEqual(payload, { text, id: "1234567890123456789" });
  }
});

test("a frame of the largest size is decoded, whatever it repeats", () => {
  for (const unit of ["1", "-1.e", ":1234567890123456789,"]) {
    const text = unit.repeat(8_000_000 / unit.length);
    assert.ok(json(JSON.stringify({ text })).text === text, unit);
  }
  const data = Buffer.alloc(300_001, "aÿ\0", "latin1");
  assert.ok(toBase64(data) === data.toString("base64") && data.equals(fromBase64(data.toString("base64"))));
});

test("mentions that the server could not check are cut to its limits", () => {
  const mentions = (list) => fromExtend({ "tim.mentions": list }).mentions;
  assert.equal(mentions("a,".repeat(1000)).length, 50);
  assert.deepEqual(mentions(`a,${"b".repeat(65)}`), ["a"]);
});

test("failover never leaves TLS, and skips invalid URLs", () => {
  const failover = new Failover(["wss://east/tim"]);
  failover.learn(["ws://north/tim", "WS://north/tim", "https://south/", 7, "wss://", "wss://west/tim", "wss://east:443/tim"]);
  const hosts = [1, 2, 3, 4].map(() => failover.failed(false, 0) && new URL(failover.url).host);
  assert.deepEqual(hosts, ["east", "west", "east", "west"]);
  assert.throws(() => new Failover(["http://east/"]), /ws:\/\//);
});

test("successive drains lead through all given URLs", () => {
  const failover = new Failover(["ws://a/", "ws://b/", "ws://c/"]);
  for (const expected of ["ws://b/", "ws://c/", "ws://a/"]) {
    failover.learn([]);
    failover.reset();
    failover.failed(true, 0);
    assert.equal(failover.url, expected);
  }
});

test("backoff doubles up to 5 s, and only the first drain skips it", () => {
  const failover = new Failover(["ws://a/"]);
  const delays = Array.from({ length: 8 }, () => failover.failed(true, 0));
  assert.deepEqual(delays, [0, 200, 400, 800, 1600, 3200, 5000, 5000]);
  failover.reset();
  assert.equal(failover.failed(false, 1), 50);
});

test("a retry time is followed by full jitter of up to 30 s", () => {
  const [failover, retry] = [new Failover(["ws://a/"]), retryTimeMs("too many logins; try again in 1500 ms")];
  const delays = [0, 0, 0.5, 1, 0, 0].map((random) => failover.failed(false, random, retry));
  assert.deepEqual(delays, [2500, 3500, 3500, 1500, 17_500, 31_500]);
  assert.deepEqual(["busy", "try again in 999999999999 ms"].map(retryTimeMs), [undefined, 60_000]);
});

function outbox(capacity = 10) {
  const [box, results] = [new Outbox(capacity, 1000), []];
  const add = (kind, command, payload) => box.add({ kind, command, payload }, 0, (result) => results.push(result));
  return {
    box,
    results,
    add,
    send: (id, node) => add("message", 90, { id, toTid: { node } }),
    flush: (now) => box.flush(now).map((frame) => JSON.parse(Buffer.from(frame.subarray(1))).id ?? frame[0] & 127),
    ack: (payload) => box.respond({ command: 12, payload }, 0),
  };
}

test("a temporary rejection delays its conversation without reordering it", () => {
  const { box, send, flush, ack, results } = outbox();
  send(1, "a");
  send(2, "a");
  send(3, "b");
  assert.deepEqual(flush(0), [1, 3]);
  ack({ timType: 90, t2: 1, error: { code: 5104 } });
  assert.deepEqual([flush(0), box.wakeAt(0), flush(500)], [[], 500, [1]]);
  ack({ timType: 90, t2: 1, error: { code: 4105 } });
  assert.deepEqual([results[0].code, flush(500)], [4105, [2]]);
});

test("a reconnect resends messages and queries, but no writes", () => {
  const { box, add, send, flush, results } = outbox();
  send(1, "a");
  add("write", 41, { rtype: 8 });
  add("query", 21, {});
  assert.deepEqual(flush(0), [1, 41]);
  box.disconnected();
  assert.deepEqual([results[0].kind, flush(0)], ["disconnected", [1, 21, 16]]);
  box.disconnected();
  assert.deepEqual(flush(0), [1, 21, 16]);
});

test("requests of command 98 run in parallel, are resent, and end by ID", () => {
  const { box, add, flush, results } = outbox();
  for (const id of [1, 2, 3, 4]) add("extension", 98, { id });
  assert.deepEqual(flush(0), [1, 2, 3, 4]);
  box.respond({ command: 98, payload: { id: 2, error: { code: 4105 } } }, 0);
  box.disconnected();
  assert.deepEqual(flush(0), [1, 3, 4]);
  box.respond({ command: 98, payload: { error: { code: 4104 } } }, 0);
  box.respond({ command: 98, payload: { id: 3 } }, 0);
  assert.equal(box.expire(1000), false);
  assert.deepEqual([results[0].code, results[1].code, results[2], results[3].kind], [4105, 4104, [{ id: 3 }], "timeout"]);
});

test("the outbox is bounded in size and time", () => {
  const { box, add, send, flush, results } = outbox(2);
  send(1, "a");
  add("query", 21, {});
  send(2, "a");
  flush(0);
  assert.deepEqual([box.expire(999), box.expire(1000), box.wakeAt(1000)], [false, true, Infinity]);
  assert.deepEqual(results.map(({ kind }) => kind), ["queueFull", "timeout", "timeout"]);
});

test("the second rejection of a room operation does not fail the next one", () => {
  const { add, flush, ack, results } = outbox();
  add("write", 41, { rtype: 16 });
  add("write", 41, { rtype: 16 });
  const error = { code: 4105, info: "no" };
  for (const response of [{ t: 16, error }, { error }, { t: 16, ok: true }]) {
    flush(0);
    assert.equal(ack({ timType: 41, ...response }), undefined);
  }
  assert.deepEqual([results[0].code, results[1][0].ok], [4105, true]);
});

test("a message's identity includes its sender and content, but not its mid", () => {
  const message = { odType: 1, id: 1, mid: 5, fromTid: { node: "a" }, dataString: "x" };
  assert.equal(identity(message), identity({ ...message, mid: 6, isOffline: true }));
  for (const change of [{ id: 2 }, { dataString: "y" }, { fromTid: { node: "b" } }, { odType: 2 }]) {
    assert.notEqual(identity(message), identity({ ...message, ...change }));
  }
});

test("a batch is confirmed only after every handler has succeeded, each once", async () => {
  const log = [];
  let failures = 1;
  const handle = async ([, value]) => {
    await null;
    if (value === "b" && failures-- > 0) throw new Error("disk full");
    log.push(value);
  };
  const inbox = new Inbox(handle, (error) => log.push(error.kind));
  const batch = ["a", "b"].map((key) => ({ key, event: ["message", key] }));
  for (const attempt of [1, 2, 3]) inbox.push(batch, () => log.push(attempt));
  await settled();
  assert.deepEqual(log, ["a", "handler", "b", 2, 3]);
});

test("the duplicate filter and the backlog are bounded", async () => {
  const [handled, errors] = [[], []];
  const inbox = new Inbox(async ([, key]) => handled.push(key), (error) => errors.push(error.kind));
  const push = (key) => inbox.push([{ key, event: ["message", key] }], () => {});
  for (let key = 0; key <= 10_000; key++) inbox.markSeen(String(key));
  for (let count = 0; count < 9_999; count++) push("1");
  push("0");
  push("dropped");
  await settled();
  assert.deepEqual([handled, errors], [["0"], ["queueFull"]]);
});
