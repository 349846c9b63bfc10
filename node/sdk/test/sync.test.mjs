import assert from "node:assert/strict";
import { test } from "node:test";
import { TimError } from "../dist/errors.js";
import { Synchronizer } from "../dist/synchronizer.js";

const settled = () => new Promise(setImmediate);
const item = (peer, mid, fields) => ({ key: peer, peer, timestamp: mid * 1e6, preview: { mid }, unread: 0, ...fields });
const message = (account, mid, from = account) => ({ conversation: { account }, from, mid, odType: 1, timestamp: mid });

/** Returns a started synchronizer whose requests wait for `respond`, on a clock that only `advance` moves. */
async function setUp(context, saved) {
  let [now, timer] = [0, undefined];
  context.mock.method(performance, "now", () => now);
  context.mock.method(globalThis, "setTimeout", (run, delay) => (timer = { run, at: now + delay }));
  context.mock.method(globalThis, "clearTimeout", () => (timer = undefined));
  const [tokens, pending, errors] = [[], [], []];
  const it = { tokens, errors };
  const fetch = (token) => {
    tokens.push(token);
    return new Promise((resolve, reject) => pending.push({ resolve, reject }));
  };
  it.sync = new Synchronizer({ fetch, changed: (items) => (it.items = items), failed: (error) => errors.push(error) }, saved);
  it.shown = () => it.items.map(({ key, unread }) => `${key}${unread}`).join();
  it.respond = (response) => {
    pending.shift()[response instanceof Error ? "reject" : "resolve"](response);
    return settled();
  };
  it.advance = (milliseconds) => {
    now += milliseconds;
    const due = timer?.at <= now && timer;
    if (due) timer = undefined;
    if (due) due.run();
    return settled();
  };
  it.sync.setAccount("me");
  it.sync.start();
  await settled();
  return it;
}

test("pages are merged and sorted, and later syncs start from the last token", async (context) => {
  const { respond, advance, shown, tokens, sync } = await setUp(context);
  await respond({ conversations: [item("a", 3), item("b", 2)], token: "1", more: true });
  assert.equal(shown(), "a0,b0");
  await respond({ conversations: [item("c", 1, { pinned: true })], token: "2" });
  const [pinned] = sync.list.items;
  await advance(60_000);
  await respond({ conversations: [item("b", 4, { unread: 1 })], removed: ["a", "unknown"], token: "3" });
  assert.deepEqual([shown(), tokens], ["c0,b1", [undefined, "1", "2"]]);
  assert.equal(sync.list.items[0], pinned);
  sync.stop();
  await advance(60_000);
  assert.equal(tokens.length, 3);
});

test("a busy chat updates the list at once, and causes one request in 5 s", async (context) => {
  const { respond, advance, shown, tokens, sync } = await setUp(context);
  await respond({ conversations: [item("a", 2), item("b", 1)], token: "1" });
  for (let mid = 3; mid < 203; mid++) {
    sync.message(message("b", mid), "me");
    await advance(24);
  }
  assert.deepEqual([shown(), tokens.length], ["b100,a0", 1]);
  sync.read({ account: "b" }, "me", 202, "me");
  sync.read({ account: "a" }, "a", 2, "me");
  assert.deepEqual([shown(), sync.list.items[1].peerReadMid], ["b0,a0", 2]);
  await advance(200);
  assert.equal(tokens.length, 2);
});

test("changes that cannot be predicted share a prompt sync", async (context) => {
  const { respond, advance, tokens, sync } = await setUp(context);
  await respond({ conversations: [item("a", 5, { unread: 3 })], token: "1" });
  const triggers = [
    () => sync.invalidate(),
    () => sync.message(message("new", 1), "me"),
    () => sync.edited({ account: "a" }, 5),
    () => sync.read({ account: "a" }, "me", 4, "me"),
  ];
  for (const [index, trigger] of triggers.entries()) {
    trigger();
    trigger();
    await advance(300);
    await respond({ token: "1" });
    assert.equal(tokens.length, 2 + index);
  }
});

test("a prediction outlives an older response, counts once, and yields to the next sync", async (context) => {
  const { respond, advance, shown, sync } = await setUp(context);
  sync.message(message("a", 2), "me");
  sync.message(message("a", 3), "me");
  await respond({ conversations: [item("a", 2, { unread: 1 })], token: "1" });
  assert.equal(shown(), "a2");
  assert.equal(sync.list.save().items[0].unread, 1);
  await advance(300);
  await respond({ token: "1" });
  assert.equal(shown(), "a1");
});

test("a saved list is resumed, unless it is damaged or another account's", async (context) => {
  const saved = { version: 1, account: "me", token: "1", items: [item("a", 1)] };
  for (const [change, token, length] of [[{}, "1", 1], [{ account: "b" }], [{ version: 2 }], [{ items: [{}] }], [{ items: 7 }]]) {
    const { tokens, sync } = await setUp(context, { ...saved, ...change });
    assert.deepEqual([tokens, sync.list.items.length], [[token], length ?? 0]);
    context.mock.restoreAll();
  }
});

test("a rejected token restarts the list", async (context) => {
  const { respond, shown, tokens } = await setUp(context, { version: 1, account: "me", token: "x", items: [item("a", 1)] });
  await respond(new TimError("rejected", "token: invalid", { code: 4104 }));
  await respond({ conversations: [item("b", 1)], token: "1" });
  assert.deepEqual([shown(), tokens], ["b0", ["x", undefined]]);
});

test("failures are retried with backoff and reported once", async (context) => {
  const { respond, advance, tokens, errors, sync } = await setUp(context);
  for (const [attempts, backoff] of [[1, 5000], [2, 10_000]]) {
    await respond(new TimError("rejected", "busy", { code: 5104 }));
    sync.invalidate();
    await advance(backoff - 1);
    assert.equal(tokens.length, attempts);
    await advance(1);
  }
  assert.deepEqual([tokens.length, errors.length], [3, 1]);
});
