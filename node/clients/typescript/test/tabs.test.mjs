// Tabs without Web Locks. e2e/browser/sdk/package.spec.ts runs them in a browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryStorage, tabTurn } from "../dist/app/index.js";
import { open, tick } from "./fake_app.mjs";

test("a tab waits for a busy one, which then hands over its last change", async (context) => {
  const storage = memoryStorage();
  // No wait for a response runs out, however busy the machine is.
  const keepAlive = setInterval(() => {}, 1000);
  context.after(() => clearInterval(keepAlive));
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const opening = open(context, storage, { tabs: "alice" });
  // The first tab gets no response.
  context.mock.timers.tick(250);
  const first = await opening;
  const observer = new BroadcastChannel("timcluster.tabs.alice");
  const waiting = new AbortController();
  first.messenger.setBusy(true);
  const refused = assert.rejects(tabTurn("alice", waiting.signal, { now: true }), { name: "AbortError" });
  await new Promise((resolve) => (observer.onmessage = ({ data }) => data === "busy" && resolve()));
  observer.close();
  await tick();
  waiting.abort();
  await refused;
  first.messenger.setBusy(false);
  await tabTurn("alice", undefined, { now: true });
  first.timeline.setDraft("draft");
  const { timeline } = await open(context, storage, { tabs: "alice" });
  assert.deepEqual([first.messenger.status.getSnapshot().ended, timeline.getSnapshot().draft], ["otherTab", "draft"]);
});
