import assert from "node:assert/strict";
import { test } from "node:test";
import { GrowingMessages } from "../dist/growing_messages.js";
import { collect, MessageWriter } from "../dist/message_writer.js";
import { TimelineState } from "../dist/timeline_state.js";
import { setUp } from "./fake_server.mjs";

const name = (id) => ({ conversation: { room: "r" }, from: "bot", id: String(id) });

/** Returns a receiver whose timers only `expire` fires. `shown` takes the events since its last call. */
function receiver(context) {
  const [timers, events] = [new Set(), []];
  context.mock.method(globalThis, "setTimeout", (run) => timers.add(run) && run);
  context.mock.method(globalThis, "clearTimeout", (run) => timers.delete(run));
  const describe = ([kind, { text, hasGap }]) => (kind === "growing" ? (hasGap ? "…" : "") + text : kind);
  return {
    growing: new GrowingMessages((event) => events.push(event)),
    shown: () => events.splice(0).map(describe),
    timers,
  };
}

test("pieces are joined across repeats and gaps", (context) => {
  const { growing, shown } = receiver(context);
  for (const [offset, text, ...expected] of [
    [6, "late", "…late"],
    [0, "你好", "你好"],
    [3, "好\ufeff", "你好\ufeff"],
    [0, "你"],
    [99, ""],
    [11, "tail", "…tail"],
  ]) {
    growing.piece(name(1), offset, text);
    assert.deepEqual(shown(), expected);
  }
});

test("a discarded or silent stream can start again, and a stored one cannot", (context) => {
  const { growing, shown, timers } = receiver(context);
  for (const end of [() => growing.discard(name(1)), () => [...timers][0](), () => growing.discardAll()]) {
    growing.piece(name(1), 0, "a");
    growing.piece(name(1), 1, "");
    end();
    assert.deepEqual([shown(), timers.size], [["a", "discarded"], 0]);
  }
  growing.piece(name(1), 0, "a");
  growing.stored(name(1));
  growing.piece(name(1), 1, "b");
  assert.deepEqual([shown(), timers.size], [["a"], 0]);
});

test("streams and their text are bounded", (context) => {
  const { growing, shown } = receiver(context);
  for (let id = 0; id < 1000; id++) growing.piece(name(id), 0, "a");
  assert.equal(shown().length, 256);
  for (let piece = 0; piece < 200; piece++) growing.piece(name(0), piece * 4096, "a".repeat(4096));
  assert.equal(Math.max(...shown().map(({ length }) => length)), (256 << 10) + 1);
});

test("a writer sends whole characters at their byte offsets, however the text is cut", async () => {
  const text = "a😀文".repeat(5000);
  for (const size of [1, 2, 3, 1000, 8193, text.length]) {
    const pieces = [];
    const length = () => Buffer.byteLength(pieces.join(""));
    const writer = new MessageWriter("1", {
      async append(offset, piece) {
        assert.ok(offset === length() && piece.length <= 8192 && !/\p{Surrogate}/u.test(piece));
        pieces.push(piece);
        await new Promise(setImmediate);
      },
      finish: async (offset) => offset,
    });
    for (let start = 0; start < text.length; start += size) await writer.write(text.slice(start, start + size));
    assert.deepEqual([await writer.finish(), pieces.join("")], [{ id: "1", mid: Buffer.byteLength(text) }, text]);
    assert.ok(pieces.length < 10, "waiting pieces are merged");
    await assert.rejects(writer.write("more"), /finished/);
  }
});

test("a writer reports a failed piece later, and stores nothing after it", async () => {
  const writer = new MessageWriter("1", { append: async () => assert.fail("refused"), finish: async () => 1 });
  await writer.write("a");
  await new Promise(setImmediate);
  await assert.rejects(writer.write("b"), /refused/);
  await assert.rejects(writer.finish(), /refused/);
  const collecting = () => new MessageWriter("1", collect(async () => 1));
  await assert.rejects(collecting().finish(), /no text/);
  await assert.rejects(collecting().write("a".repeat(1 << 20)), /exceeds/);
  await assert.rejects(collecting().write(new Uint8Array(1)), TypeError);
});

/** Returns a client whose requests all succeed, and their JSON. */
async function online(context) {
  const [{ client, login }, requests] = [setUp(context), []];
  const connected = client.connect();
  const [socket] = await login();
  socket.answer();
  await connected;
  socket.on("sent", () => {
    const json = socket.sent.at(-1).subarray(1).toString();
    requests.push(json);
    setImmediate(() => socket.push([98], { id: JSON.parse(json).id, mid: 7 }));
  });
  return { client, socket, requests, ops: () => requests.map((json) => JSON.parse(json).op) };
}

test("a failing source aborts its stream after the text so far", async (context) => {
  const { client, ops } = await online(context);
  async function* pieces() {
    yield "half ";
    throw new Error("model failed");
  }
  await assert.rejects(client.streamMessage({ room: "r" }, pieces()), /model failed/);
  assert.deepEqual(ops(), ["startMessage", "appendMessage", "abortMessage"]);
  const writer = await client.startMessage({ room: "r" });
  assert.deepEqual(await writer.abort(), { id: writer.id, mid: 7 });
  await assert.rejects(writer.write("more"), TypeError);
  await assert.rejects(writer.finish(), /aborted/);
});

test("a reader's stop rejects a stream whose source stalls", async (context) => {
  const { client, socket, requests } = await online(context);
  async function* pieces() {
    yield "half ";
    socket.push([98], { event: { kind: "stopped", account: "bob", messageId: JSON.parse(requests[0]).messageId } });
    await new Promise(() => {});
  }
  await assert.rejects(client.streamMessage({ room: "r" }, pieces()), { timCode: "TIM-P180", account: "bob" });
});

test("a stop names a 64-bit ID exactly", async (context) => {
  const { client, requests } = await online(context);
  await client.stopStream(name("-9007199254740993"));
  assert.match(requests[0], /"op":"stopMessage","room":"r","account":"bot","messageId":-9007199254740993}$/);
  await assert.rejects(client.stopStream(name("x")), RangeError);
});

test("an edit completes a message", () => {
  const [timeline, message] = [new TimelineState(), { mid: 1, id: "1", from: "bot", timestamp: 1, odType: 1 }];
  timeline.add({ ...message, text: "half", incomplete: true });
  timeline.edit({ ...message, text: "whole", timestamp: 2 });
  assert.deepEqual([timeline.items[0].text, timeline.items[0].incomplete], ["whole", undefined]);
});
