// The stored list: one record per conversation, and a token that covers exactly those records.

import assert from "node:assert/strict";
import { test } from "node:test";
import { packedStorage } from "../../web/account/packed_storage.js";
import { memoryStorage } from "../dist/app/index.js";
import { readSaved } from "../dist/app/saved.js";
import { Store } from "../dist/app/store.js";
import { Ranking } from "../dist/ranking.js";
import { keys, open, tick, used, wire } from "./fake_app.mjs";
import { countingStorage, FakeList, openLarge } from "./large_account.mjs";

const shown = ({ messenger }) => messenger.conversations.getSnapshot().map(({ key, preview, unread }) => [key, preview.mid, unread]);
const savedList = async ({ read }) => (await readSaved(new Store({ read, write: async () => {} }, assert.fail))).list;

async function copyOf(...writes) {
  const storage = memoryStorage();
  for (const changes of writes) await storage.write(changes);
  return storage;
}

/** Opens the storage, and returns the list after a sync and the token with which that began. */
async function resume(list, storage) {
  const app = await openLarge(list, storage);
  await app.messenger.close();
  return [shown(app), app.requests[0]];
}

test("after a crash between any two writes, the next sync continues and completes the list", async () => {
  const [list, inner, writes] = [new FakeList(120), memoryStorage(), []];
  const app = await openLarge(list, { read: inner.read, write: (changes) => inner.write(changes, writes.push(changes)) });
  for (const index of [7, 120]) await app.receive(index);
  await app.messenger.close();
  for (let count = 1; count <= writes.length; count++) {
    const storage = await copyOf(...writes.slice(0, count));
    const saved = await savedList(storage);
    assert.ok(!saved?.items.length || saved.token, `after write ${count}`);
    assert.deepEqual(await resume(list, storage), [shown(app), saved?.token], `after write ${count}`);
  }
});

test("without one of its entries or pieces, the token is discarded", async () => {
  const [list, storage] = [new FakeList(40), memoryStorage()];
  const [expected] = await resume(list, storage);
  for (const key of ["chat/account%3Apeer3", "token/0/"]) {
    const damaged = await copyOf(await storage.read(""), [[key, undefined]]);
    assert.deepEqual(await resume(list, damaged), [expected, undefined], key);
    assert.equal((await savedList(damaged)).token.length, 40 * 14, key);
  }
});

test("an entry that no token covers leaves with the next complete sync", async () => {
  const storage = memoryStorage();
  await resume(new FakeList(3), storage);
  await storage.write([["chat/account%3Apeer0", undefined]]);
  assert.deepEqual((await resume(new FakeList(1), storage))[0], [["k0", 1, 1]]);
});

test("the one record of 0.8.0 is split in one write, and its token stays", async () => {
  const [list, storage] = [new FakeList(40), memoryStorage()];
  const [expected] = await resume(list, storage);
  const [store, saved] = [new Store(storage, assert.fail), await savedList(storage)];
  const { account, rewindEpoch, token, items } = saved;
  store.set("list", { version: 1, account, rewindEpoch, token, items });
  store.set("token/0/", undefined);
  for (const [key, record] of await store.read("chat/")) store.set(key, { ...record, wire: undefined });
  await store.close();
  const writes = [];
  const recording = { read: storage.read, write: (changes) => storage.write(changes, writes.push(changes)) };
  assert.deepEqual([await resume(list, recording), writes.length], [[expected, token], 1]);
  assert.deepEqual([await savedList(storage), /preview/.test(await storage.read("list"))], [saved, false]);
});

test("an erased or unlisted preview leaves the storage", async (context) => {
  const other = { key: "k", peer: "bob", timestamp: 1, preview: wire(3), revision: "a" };
  for (const response of [{ conversations: [other] }, { removed: ["k"] }]) {
    const storage = await used(context);
    const { socket, respond, deliver } = await open(context, storage);
    assert.match(`${await storage.read("chat/")}`, /text 1/);
    socket.answer();
    deliver({ ...wire(1), odType: 2 });
    await respond("conversations", { ...response, token: "u" });
    await tick();
    assert.doesNotMatch(`${await storage.read("")}`, /text 1/);
  }
});

test("the chat page moves a conversation out of its shared pack, and then writes only its own", async () => {
  const inner = countingStorage();
  const [storage, entries] = [packedStorage(inner), [["chat/ab", "erased"], ["chat/ba", "kept"]]];
  await inner.write([["pack/chat/3.", JSON.stringify(entries)]]);
  await storage.write([["chat/ab", "new"]]);
  assert.deepEqual((await storage.read("chat/")).sort(), [["chat/ab", "new"], ["chat/ba", "kept"]]);
  await storage.write([["chat/ba", "kept".repeat(100)]]);
  const before = inner.bytes;
  await storage.write([["chat/ab", "newer"]]);
  assert.ok(inner.bytes - before < 100);
  await storage.write(entries.map(([key]) => [key, undefined]));
  assert.deepEqual(await keys(inner, ""), []);
});

test("the client and the app layer order conversations with the same time by their keys", async () => {
  const conversations = ["a", "_", "B", "7", "-"].map((key, index) => ({ key, peer: `peer${index}`, timestamp: 1e15 }));
  const { messenger } = await openLarge({ page: () => ({ conversations, token: "t" }) }, memoryStorage());
  const lists = [messenger.client.conversations, messenger.conversations.getSnapshot()];
  await messenger.close();
  for (const list of lists) assert.equal(list.map(({ key }) => key).join(""), "-7B_a");
});

test("a ranking equals a sorted list after any changes, and leaves its earlier arrays alone", () => {
  let seed = 1;
  const random = (count) => {
    seed = (seed * 48271) % 2147483647;
    return seed % count;
  };
  const [ranking, model, results] = [new Ranking(), new Map(), []];
  for (let step = 0; step < 500; step++) {
    const key = `${random(9)}`;
    const entry = random(4) ? { key, pinned: random(3) === 0, timestamp: random(5) } : undefined;
    ranking.set(key, entry);
    model.set(key, entry);
    const sorted = [...model.values()].filter(Boolean).sort((a, b) => b.pinned - a.pinned || b.timestamp - a.timestamp || a.key - b.key);
    if (random(2)) results.push([ranking.items, sorted]);
  }
  for (const [items, sorted] of results) assert.deepEqual(items, sorted);
});
