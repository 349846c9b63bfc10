import assert from "node:assert/strict";
import { test } from "node:test";
import { Courier } from "../dist/courier.js";
import { TimError } from "../dist/errors.js";

const STANDBY = { url: "ws://standby" };
const extension = (fields) => ({ kind: "extension", command: 98, payload: { id: 1, peer: "bob", ...fields } });
/** The writes that a later one can reverse. */
const WRITES = [
  ...["pinned", "muted", "markedUnread"].map((field) => extension({ op: "preferences", [field]: true })),
  ...["read", "hide", "clearHistory"].map((op) => extension({ op, mid: 7 })),
  { kind: "write", command: 42, payload: { ntype: 6, usermap: { me: { nickName: "Old" } } } },
];

/** Returns an outbox at the standby, whose hosts never sync. A host's checkpoint is its number of writes. */
function atStandby(context, chat, entries = []) {
  context.mock.timers.reset();
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const connection = { state: "online", generation: 1, standby: STANDBY, atStandby: STANDBY };
  context.after(() => Object.assign(connection, { state: "closed" }));
  const writes = { home: [], standby: [] };
  async function call({ payload: { id: _, ...payload } }) {
    const own = connection.atStandby ? writes.standby : writes.home;
    if (payload.op === "history") return [{ messages: chat.newest ? [{ message: { mid: chat.newest } }] : [] }];
    if (payload.op === "outbox") await chat.beforeOutbox?.();
    else if (payload.op !== "receipts") own.push(payload);
    return [{ outbox: { lacksState: true, checkpoint: `${own.length}` } }];
  }
  const store = { load: async () => Buffer.from(JSON.stringify({ entries })), save: async () => true };
  const host = { connection, call, store, client: { on() {} }, network: {}, outboxSize: 9, timeoutMs: 60_000 };
  const courier = new Courier({ ...host, account: () => "me", epoch: () => 0, notify() {} });
  const moveTo = (atStandby) => Object.assign(connection, { atStandby, generation: connection.generation + 1 });
  /** Returns the writes that the host then receives. */
  async function handOver(standby) {
    const own = standby ? writes.standby : writes.home;
    const count = own.length;
    moveTo(standby);
    await courier.call(extension({ op: "receipts" }));
    return own.slice(count);
  }
  return { courier, writes, moveTo, handOver };
}

test("each write is repeated at every host with the checkpoint of its original", async (context) => {
  const { courier, writes, handOver } = atStandby(context, {});
  for (const write of WRITES) await courier.call(write);
  const expected = writes.standby.map((write, index) => ({ ...write, checkpoint: `${index + 1}` }));
  const inOrder = (repeats) => repeats.sort((one, other) => one.checkpoint - other.checkpoint);
  assert.equal(expected.length, WRITES.length);
  assert.deepEqual(inOrder(await handOver()), expected);
  assert.deepEqual(inOrder(await handOver(STANDBY)), expected);
});

test("a write whose host fails before its checkpoint is made anew at the other host", async (context) => {
  const chat = {};
  const { courier, writes, moveTo } = atStandby(context, chat);
  chat.beforeOutbox = () => moveTo(undefined);
  await courier.call(WRITES[0]);
  assert.deepEqual(writes.home, [{ op: "preferences", peer: "bob", pinned: true }]);
});

test("a removal that ends the session succeeds, and is kept", async (context) => {
  const chat = { beforeOutbox: () => Promise.reject(new TimError("closed", "logged out")) };
  const { courier, handOver } = atStandby(context, chat);
  await courier.call(extension({ op: "removeDevice", peer: undefined, device: "phone" }));
  assert.deepEqual((await handOver()).map(({ device }) => device), ["phone"]);
});

test("a repeated hide covers no later message", async (context) => {
  for (const [newest, covered] of [
    [7, [7]],
    [0, []],
  ]) {
    const chat = { newest };
    const { courier, handOver } = atStandby(context, chat);
    await courier.call(extension({ op: "hide" }));
    chat.newest++;
    assert.deepEqual((await handOver()).map(({ mid }) => mid), covered);
  }
});

test("a write that 0.8.0 has saved precedes all others, and its hide is not repeated", async (context) => {
  const mute = { op: "preferences", peer: "bob", muted: true };
  const repeats = [{ op: "hide", peer: "bob" }, mute];
  const entry = { ...STANDBY, epoch: 0, peer: "bob", changedMs: Date.now(), events: [], repeats };
  assert.deepEqual(await atStandby(context, { newest: 8 }, [entry]).handOver(), [{ ...mute, checkpoint: "" }]);
});
