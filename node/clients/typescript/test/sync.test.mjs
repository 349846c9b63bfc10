import assert from "node:assert/strict";
import { test } from "node:test";
import { TimError } from "../dist/errors.js";
import { ShortTokens } from "../dist/short_tokens.js";
import { Synchronizer } from "../dist/synchronizer.js";

const settled = () => new Promise(setImmediate);
const item = (peer, mid, fields) => ({ key: peer, peer, timestamp: mid * 1e6, preview: { mid }, unread: 0, ...fields });
const message = (account, mid, from = account) => ({ conversation: { account }, from, mid, odType: 1, timestamp: mid });
const mention = (account, mid) => ({ ...message(account, mid), mentions: ["me"] });
const unseen = (...mids) => ({ mentions: mids.length, unseenMentions: mids.map((mid) => ({ mid, readMid: mid })) });
const [A, REPLICATED] = [{ account: "a" }, 2 ** 32];

/** Returns a started synchronizer whose requests wait for `respond`, on a clock that only `advance` moves. */
async function setUp(context, saved) {
  let [now, timer] = [0, undefined];
  context.mock.method(performance, "now", () => now);
  context.mock.method(globalThis, "setTimeout", (run, delay) => (timer = { run, at: now + delay }));
  context.mock.method(globalThis, "clearTimeout", () => (timer = undefined));
  const [tokens, pending, errors] = [[], [], []];
  const it = { tokens, errors, pending, nextSyncIn: () => timer?.at - now };
  const fetch = (token) => {
    tokens.push(token);
    return new Promise((resolve, reject) => pending.push({ resolve, reject }));
  };
  it.sync = new Synchronizer({ fetch, changed: (items) => (it.items = items), failed: (error) => errors.push(error) }, saved);
  it.shown = () => it.items.map(({ key, unread }) => `${key}${unread}`).join();
  it.counts = () => [it.sync.list.get(A).unread, it.sync.list.get(A).mentions];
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

test("a partial list is shown, keeps the predictions, and is synced again from its token", async (context) => {
  const { respond, advance, shown, tokens, errors, sync, nextSyncIn } = await setUp(context);
  await respond({ conversations: [item("a", 3)], token: "1" });
  sync.message(message("a", 4), "me");
  await advance(60_000);
  await respond({ conversations: [item("b", 2)], token: "2", partial: true });
  assert.deepEqual([shown(), errors.map(({ temporary }) => temporary)], ["a1,b0", [true]]);
  assert.ok(nextSyncIn() <= 5000);
  await advance(5000);
  assert.deepEqual(tokens, [undefined, "1", "2"]);
});

test("a busy chat updates the list at once, and causes only the periodic sync", async (context) => {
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
  await advance(60_000 - 200 * 24 - 1);
  assert.equal(tokens.length, 1);
  await advance(1);
  assert.equal(tokens.length, 2);
});

test("the next sync depends on the accuracy of the prediction", async (context) => {
  const receive = (mid, from) => (sync) => sync.message(message("a", mid, from), "me");
  const read = (mid, account = "me") => (sync) => sync.read(A, account, mid, "me");
  const replicated = { preview: { mid: REPLICATED + 5 } };
  const cases = [
    ["duplicate", { unread: 2 }, receive(5), [2, 0], 60_000],
    ["cleared message", { preview: undefined, clearedMid: 7 }, receive(6), [0, 0], 60_000],
    ["message that is read already", { readMid: 7 }, receive(6), [0, 0], 60_000],
    ["own message", { unread: 2, ...unseen(5) }, receive(6, "me"), [0, 1], 60_000],
    ["old own message", { unread: 2 }, receive(3, "me"), [2, 0], 60_000],
    ["repeated read", { unread: 2, readMid: 3 }, read(3), [2, 0], 60_000],
    ["cap", { unread: 100 }, receive(6), [100, 0], 60_000],
    ["cap with a mention", { unread: 100, ...unseen(1) }, receive(6), [100, 1], 60_000],
    ["friend request", { contact: "incoming" }, receive(6), [1, 0], 5000],
    ["replicated message", replicated, receive(REPLICATED + 6), [1, 0], 5000],
    ["late message", replicated, receive(REPLICATED + 4), [0, 0], 5000],
    ["replicated read", { ...replicated, unread: 1 }, read(REPLICATED + 5), [0, 0], 5000],
    ["replicated peer read", replicated, read(REPLICATED + 5, "a"), [0, 0], 5000],
    ["invitation", { invited: true }, receive(6), [1, 0], 300],
    ["edit ahead of its message", {}, (sync) => sync.edited(A, 6), [0, 0], 300],
    ["edit of an older message", {}, (sync) => sync.edited(A, 4), [0, 0], 60_000],
  ];
  for (const [name, fields, trigger, ...expected] of cases) {
    const { respond, counts, nextSyncIn, sync } = await setUp(context);
    await respond({ conversations: [item("a", 5, fields)], token: "1" });
    trigger(sync);
    assert.deepEqual([name, counts(), nextSyncIn()], [name, ...expected]);
    context.mock.restoreAll();
  }
});

test("a partial read needs a sync only if messages after it may be missing", async (context) => {
  const cases = [
    ["all unread received", [2, 4, 6], 3, [2, 1], 60_000],
    ["no gap", [5, 6], 4, [2, 1], 60_000],
    ["gap", [4, 6], 3, [3, 1], 300],
    ["changed since", [2, 4, 6], 3, [3, 1], 300, (sync) => sync.invalidate(A)],
  ];
  for (const [name, mids, readMid, expected, delay, change] of cases) {
    const { respond, advance, counts, nextSyncIn, sync } = await setUp(context);
    await respond({ conversations: [item("a", 1)], token: "1" });
    for (const mid of mids) sync.message((mid === 6 ? mention : message)("a", mid), "me");
    change?.(sync);
    await advance(60_000);
    await respond({ conversations: [item("a", 6, { unread: 3, ...unseen(6) })], token: "2" });
    sync.read(A, "me", readMid, "me");
    assert.deepEqual([name, counts(), nextSyncIn()], [name, expected, delay]);
    context.mock.restoreAll();
  }
});

test("thousands of events between two syncs lose no prediction", async (context) => {
  const { respond, advance, shown, counts, sync } = await setUp(context);
  await respond({ conversations: [item("a", 1), item("b", 1)], token: "1" });
  await advance(60_000);
  sync.message(message("b", 2), "me");
  for (let mid = 2; mid <= 2000; mid++) sync.message((mid % 10 ? message : mention)("a", mid), "me");
  await respond({ conversations: [item("c", 1)], token: "2" });
  assert.deepEqual([shown(), counts()], ["a100,b1,c0", [100, 100]]);
  sync.read(A, "me", 1975, "me");
  assert.deepEqual(counts(), [25, 3]);
});

test("an unseen mention outlasts later and own messages, until a read covers it", async (context) => {
  const { respond, advance, nextSyncIn, sync } = await setUp(context);
  const unseen = () => sync.list.get(A).unseenMentions?.map(({ mid }) => mid);
  const byEdit = { mid: 1, readMid: 3 };
  await respond({ conversations: [item("a", 2, { mentions: 1, unseenMentions: [byEdit] })], token: "1" });
  sync.message(mention("a", 4), "me");
  for (let mid = 5; mid <= 10_004; mid++) sync.message(message("a", mid, mid % 1000 ? "a" : "me"), "me");
  sync.read(A, "me", 2, "me");
  assert.deepEqual(unseen(), [1, 4]);
  await advance(60_000);
  const both = { mentions: 2, unseenMentions: [byEdit, { mid: 4, readMid: 4 }] };
  await respond({ conversations: [item("a", 10_004, both)], token: "2" });
  const { items } = sync.list;
  sync.message(mention("a", 4), "me");
  assert.equal(sync.list.items, items);
  sync.edited(A, 1);
  assert.equal(nextSyncIn(), 300);
  sync.read(A, "me", 3, "me");
  assert.deepEqual(unseen(), [4]);
  sync.rewound();
  assert.equal(unseen(), undefined);
});

test("a sync that covers the events during it needs no second one, unless one is an edit", async (context) => {
  const { respond, advance, nextSyncIn, sync } = await setUp(context);
  sync.message(message("a", 1), "me");
  await respond({ conversations: [item("a", 1, { unread: 1 })], token: "1" });
  assert.equal(nextSyncIn(), 60_000);
  await advance(60_000);
  sync.edited({ account: "b" }, 1);
  await respond({ conversations: [item("b", 1)], token: "2" });
  assert.equal(nextSyncIn(), 300);
});

test("an event or a sync that changes nothing keeps the array", async (context) => {
  const { respond, advance, sync } = await setUp(context);
  sync.message(message("a", 2), "me");
  await respond({ conversations: [item("a", 2, { unread: 1, readMid: 1 })], token: "1" });
  const { items } = sync.list;
  sync.message(message("a", 2), "me");
  sync.read(A, "me", 1, "me");
  await advance(60_000);
  await respond({ token: "1" });
  assert.equal(sync.list.items, items);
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
  await advance(60_000);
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
  context.mock.method(Math, "random", () => 0.75);
  for (const [attempts, backoff] of [[1, 1250], [2, 2500], [3, 5000], [4, 7500]]) {
    await respond(new TimError("rejected", "busy", { code: 5104 }));
    sync.invalidate();
    await advance(backoff - 1);
    assert.equal(tokens.length, attempts);
    await advance(1);
  }
  assert.deepEqual([tokens.length, errors.length], [5, 1]);
});

/** One conversation on a server with a single data centre. */
class ModelConversation {
  messages = [];
  head = 0;
  state = { readMid: 0, peerReadMid: 0, clearedMid: 0 };
  hiddenMid = 0;

  constructor(peer) {
    this.peer = peer;
  }

  /** Returns nothing while it is hidden or empty. */
  toWire() {
    const { peer, state } = this;
    const visible = this.messages.filter(({ mid }) => mid > state.clearedMid);
    const newest = visible.at(-1);
    if (!newest || newest.mid <= this.hiddenMid) return undefined;
    const answered = visible.findLastIndex(({ from, mid }) => from === "me" || mid <= state.readMid);
    const unread = visible.slice(answered + 1).slice(-100);
    const mentioning = visible.filter(({ from, mid, mentions }) => mentions && from !== "me" && mid > state.readMid);
    const counts = { unread: unread.length, ...unseen(...mentioning.slice(-100).map(({ mid }) => mid)) };
    return item(peer, newest.mid, { preview: { mid: newest.mid, dataString: newest.text }, ...state, ...counts });
  }
}

const comparable = ({ key, preview, unread, mentions, readMid, peerReadMid, clearedMid }) =>
  JSON.stringify([key, preview.mid, preview.text ?? preview.dataString, unread, mentions, readMid, peerReadMid, clearedMid]);

/** Interleaves changes, their events and syncs, and compares the lists whenever only the periodic sync is left. */
async function runModel(context, seed, isPredictable) {
  const random = (count) => {
    seed = (seed * 48271) % 2147483647;
    return seed % count;
  };
  const { respond, advance, nextSyncIn, pending, tokens, sync } = await setUp(context);
  const chats = ["a", "b"].map((peer) => new ModelConversation(peer));
  // Deliveries keep their order. Echoes and read events can overtake them.
  const [deliveries, others] = [[], []];
  let response;
  const snapshot = () => {
    const [before, now] = [JSON.parse(tokens.at(-1) ?? "[]"), chats.map((chat) => JSON.stringify(chat.toWire()) ?? null)];
    const changed = chats.filter((_, index) => now[index] !== before[index]);
    const removed = changed.filter((chat) => !chat.toWire()).map(({ peer }) => peer);
    return { conversations: changed.flatMap((chat) => chat.toWire() ?? []), removed, token: JSON.stringify(now) };
  };
  const stepSync = async () => {
    const ready = response;
    response = ready || pending.length === 0 ? undefined : snapshot();
    if (ready) await respond(ready);
  };
  const send = (chat, from) => {
    const stored = { ...(random(8) ? message : mention)(chat.peer, ++chat.head), from, text: "sent" };
    chat.messages.push({ ...stored });
    (from === "me" ? others : deliveries).push(() => sync.message(stored, "me"));
    if (random(10) === 0) deliveries.push(() => sync.message(stored, "me"));
  };
  const recent = ({ head }) => Math.max(1, head - random(random(4) ? 4 : 120));
  const read = (chat, field, account) => {
    const mid = recent(chat);
    chat.state[field] = Math.max(chat.state[field], mid);
    others.push(() => sync.read({ account: chat.peer }, account, mid, "me"));
  };
  const invalidate = (queue, { peer }) => queue.push(() => sync.invalidate({ account: peer }));
  const predictable = [
    ...Array(4).fill((chat) => send(chat, chat.peer)),
    (chat) => send(chat, "me"),
    (chat) => read(chat, "readMid", "me"),
    (chat) => read(chat, "peerReadMid", chat.peer),
  ];
  const unpredictable = [
    (chat) => chat.head++,
    (chat) => Array.from({ length: random(110) }, () => send(chat, chat.peer)),
    (chat) => {
      chat.messages.splice(-1 - random(3), 1);
      invalidate(deliveries, chat);
      // The echo of a revoked message comes before the revocation.
      for (const deliver of others.splice(0)) deliver();
    },
    (chat) => {
      const edited = Object.assign(chat.messages.at(-1 - random(2)) ?? { mid: 0 }, { text: `edit ${++chat.head}` });
      deliveries.push(() => sync.edited({ account: chat.peer }, edited.mid));
    },
    (chat) => {
      if (random(2)) chat.hiddenMid = chat.head;
      else chat.state.clearedMid = Math.max(chat.state.clearedMid, recent(chat));
      invalidate(others, chat);
    },
  ];

  for (const chat of chats) send(chat, chat.peer);
  for (let round = 0; round < 25; round++) {
    const requests = tokens.length;
    for (let step = round === 0 ? 0 : random(12); step > 0; step--) {
      const changes = isPredictable || random(5) ? predictable : unpredictable;
      changes[random(changes.length)](chats[random(2)]);
      if (random(2)) (random(2) ? deliveries : others).shift()?.();
      if (!isPredictable && random(10) === 0) await advance(60_000);
      if (random(3) === 0) await stepSync();
    }
    for (const deliver of [...deliveries.splice(0), ...others.splice(0)]) deliver();
    for (let steps = 0; pending.length > 0 || nextSyncIn() <= 5000; steps++) {
      assert.ok(steps < 20, "the syncs do not end");
      await (pending.length > 0 ? stepSync() : advance(5000));
    }
    const expected = chats.flatMap((chat) => chat.toWire() ?? []);
    assert.deepEqual(sync.list.items.map(comparable).sort(), expected.map(comparable), `round ${round}`);
    if (isPredictable) assert.equal(tokens.length, requests, `round ${round}`);
  }
}

test("the list equals a model server's, and messages and reads need no sync", async (context) => {
  for (let seed = 1; seed <= 60; seed++) {
    await runModel(context, seed, seed <= 10).catch((cause) => assert.fail(`seed ${seed}: ${cause.message}`));
    context.mock.restoreAll();
  }
});

test("a handle stands for its token until the server refuses it, and suffixes extend the token", async () => {
  const refusal = new TimError("rejected", "unknown handle", { code: 4104 });
  const responses = [{ token: "a", tokenHandle: "~1" }, { tokenSuffix: ".b", tokenHandle: "~2" }, refusal, { tokenSuffix: "", tokenHandle: "~3" }, {}];
  const sent = [];
  const tokens = new ShortTokens(async (token) => {
    const response = responses[sent.push(token) - 1];
    if (response === refusal) throw refusal;
    return response;
  });
  let token;
  for (let sync = 0; sync < 3; sync++) ({ token } = await tokens.fetch(token));
  await tokens.fetch("other");
  assert.deepEqual([token, sent], ["a.b", [undefined, "~1", "~2", "a.b", "other"]]);
});
