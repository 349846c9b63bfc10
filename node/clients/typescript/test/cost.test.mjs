// A call of the app layer costs what it returns or changes, whatever the number of conversations.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Session } from "node:inspector";
import { test } from "node:test";

// V8 counts the blocks only of the code that it compiles afterwards.
const inspector = new Session();
inspector.connect();
inspector.post("Profiler.enable");
inspector.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
const { tick } = await import("./fake_app.mjs");
const { countingStorage, FakeList, openLarge, peer } = await import("./large_account.mjs");

/** Returns how many functions and blocks of the SDK have run since the last call. */
function takeSteps() {
  let steps = 0;
  inspector.post("Profiler.takePreciseCoverage", (_, { result }) => {
    const functions = result.filter(({ url }) => url.includes("/dist/")).flatMap((script) => script.functions);
    for (const { count } of functions.flatMap(({ ranges }) => ranges)) steps += count;
  });
  return steps;
}

const show = (view) => void [view.subscribe(view.getSnapshot), view.getSnapshot()];

/** By method, in the order in which they run. */
const CALLS = {
  "an incoming message": ({ receive }) => receive(0),
  "a sync without changes": ({ messenger }) => messenger.client.syncConversations(),
  nextEvent: ({ messenger }) => messenger.nextEvent(),
  acknowledge: ({ messenger }) => messenger.acknowledge(1),
  conversations: ({ messenger }) => messenger.conversations.getSnapshot(),
  typing({ messenger }) {
    messenger.timeline(peer(0)).setTyping("peer0", true);
    assert.deepEqual(Object.values(messenger.typing.getSnapshot()), [["peer0"]]);
  },
  timeline: ({ messenger }) => show(messenger.timeline(peer(0))),
  loadOlder: ({ messenger }) => messenger.timeline(peer(0)).loadOlder(),
  markRead: ({ messenger }) => messenger.timeline(peer(1)).markRead(1),
  setDraft: ({ messenger }) => messenger.timeline(peer(0)).setDraft("draft"),
  send: ({ messenger }) => messenger.timeline(peer(2)).send("text", { id: "77" }),
  edit: ({ messenger }) => messenger.timeline(peer(2)).edit(1, { text: "edited" }),
  unsent: ({ messenger }) => messenger.unsent.getSnapshot(),
  cancel: ({ messenger }) => messenger.timeline(peer(2)).cancel("77"),
  profile: ({ messenger }) => show(messenger.profile("peer0")),
  members: ({ messenger }) => show(messenger.members("room")),
  registerPush: ({ messenger }) => messenger.registerPush("web", "address"),
  status: ({ messenger }) => messenger.status.getSnapshot(),
  online: ({ messenger }) => messenger.online(),
  resume: ({ messenger }) => messenger.resume(),
};

const EXEMPT = {
  "It ends or starts a connection, which visits each conversation in memory": ["suspend", "fetch", "close"],
  "It reads or deletes all messages": ["search", "logout"],
  "It costs what its file does": ["download"],
  "It is the client's": ["client", "encryption"],
};

async function measure(context, size) {
  const [storage, list, costs] = [countingStorage(), new FakeList(size), {}];
  const app = await openLarge(list, storage, { presence: true });
  await app.messenger.close();
  const firstSync = storage.bytes;
  const used = await openLarge(list, storage, { presence: true, durableEvents: true });
  context.after(() => used.messenger.close());
  assert.ok(storage.bytes - firstSync < 1000, "a restart rewrites no conversation");
  // Every conversation has been shown, and has a predicted message that a sync has confirmed.
  for (let index = 0; index < size; index++) {
    used.messenger.timeline(peer(index));
    used.messenger.profile(peer(index).account);
    await used.deliver(index);
  }
  await used.messenger.client.syncConversations();
  for (const [name, call] of Object.entries(CALLS)) {
    await tick();
    const [before] = [storage.bytes, takeSteps()];
    await call(used);
    for (let count = 0; count < 5; count++) await tick();
    costs[name] = { bytes: storage.bytes - before, steps: takeSteps() };
  }
  return { firstSync, costs };
}

test("each call costs at most twice as much with twenty times the conversations", async (context) => {
  // No periodic sync may start during a measurement.
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const [small, large] = [await measure(context, 40), await measure(context, 800)];
  assert.ok(large.firstSync <= 22 * small.firstSync, `${small.firstSync} and ${large.firstSync} bytes`);
  assert.ok(small.costs["an incoming message"].steps > 0 && small.costs["an incoming message"].bytes > 0);
  for (const [name, cost] of Object.entries(large.costs)) {
    for (const [unit, count] of Object.entries(cost)) {
      assert.ok(count <= 2 * small.costs[name][unit], `${name}: ${small.costs[name][unit]} and ${count} ${unit}`);
    }
  }
});

test("each member that the lifecycle scenarios use is measured or exempt", () => {
  const source = readFileSync(new URL("../../lifecycle/app.ts", import.meta.url), "utf8");
  const used = [...source.matchAll(/(?:messenger|timeline\(chat\))\.(\w+)/g)].map(([, name]) => name);
  const known = new Set([...Object.keys(CALLS), ...Object.values(EXEMPT).flat()]);
  assert.deepEqual([used.length > 0, used.filter((name) => !known.has(name))], [true, []]);
});
