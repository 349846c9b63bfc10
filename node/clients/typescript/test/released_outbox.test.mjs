// The outbox of an address, as e2e/fixtures/writers/typescript_outbox.mjs has left it.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { waiting } from "../dist/ledger.js";
import { LedgerStore } from "../dist/ledger_store.js";

const FIXTURES = new URL("../../../../e2e/fixtures/", import.meta.url);

/** Returns the facts and the device store of each archive that has such a store. */
function* releasedStores() {
  for (const archive of readdirSync(FIXTURES).map((name) => new URL(`${name}/partners.tar.gz`, FIXTURES))) {
    if (!existsSync(archive)) continue;
    const read = (name) => String(execFileSync("tar", ["-xzOf", fileURLToPath(archive), name]));
    const facts = Object.fromEntries(read("facts.txt").split("\n").map((line) => line.split(" ")));
    if (facts.browser_mid) yield [facts, JSON.parse(read("bob.json"))];
  }
}

test("a release's outbox keeps its event and its preference", async () => {
  const released = [...releasedStores()];
  assert.notEqual(released.length, 0);
  for (const [facts, states] of released) {
    const load = async (key) => new TextEncoder().encode(states[key]);
    const store = new LedgerStore({ load }, facts.bob, assert.ifError);
    await store.change((ledger) => ledger);
    const entry = store.ledger.find(({ peer }) => peer === facts.alice);
    const { mid, data } = entry.events.at(-1);
    assert.deepEqual([mid, typeof data], [Number(facts.browser_mid), "string"]);
    assert.deepEqual(entry.repeats, [{ op: "preferences", peer: facts.alice, pinned: true }]);
    const conversations = waiting(store.ledger).map(({ conversation }) => conversation);
    assert.deepEqual(conversations, [{ account: facts.alice }]);
  }
});
