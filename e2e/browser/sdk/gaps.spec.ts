// The app layer returns to a long backlog, and syncs a long list.

import { Messenger, memoryStorage } from "../../../node/clients/typescript/src/app/index.ts";
import { expect } from "../support/fixtures.ts";
import { befriend, memoryStore, NodeWebSocket, record, test, webSocketUrl } from "./steps.ts";

test.use({ clusterOptions: { config: "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n" } });

test("history fills a gap in an encrypted conversation, and no stored copy stays outdated", async ({
  cluster,
  logIn,
}) => {
  const alice = await logIn("alice", undefined, { device: { id: "laptop" }, encryption: memoryStore() });
  await befriend(alice, await logIn("bob"));
  const bob = await Messenger.open({
    url: webSocketUrl(cluster),
    credentials: { name: "bob", password: "secret" },
    storage: memoryStorage(),
    encryption: memoryStore(),
    WebSocket: NodeWebSocket,
    gaps: true,
  });
  try {
    await bob.online();
    for (const { encryption } of [alice, bob.client])
      await encryption.create(await encryption.generateRecoveryKey(), "test");
    const toBob = { account: bob.client.account };
    await alice.encryption.enable(toBob);
    const [edited, revoked] = [await alice.send(toBob, "old one"), await alice.send(toBob, "old two")];
    await bob.client.syncConversations();
    await expect.poll(() => bob.search("old")).toHaveLength(2);
    await bob.suspend();

    await alice.edit(toBob, edited.mid, "edited");
    await alice.revoke(toBob, revoked.mid);
    const missed = Array.from({ length: 260 }, (_, index) => `missed ${index}`);
    await Promise.all(missed.map((text) => alice.send(toBob, text)));
    const [gaps, messages] = [record(bob.client, "gap"), record(bob.client, "message")];
    bob.resume();
    await expect.poll(() => messages.map(({ text }) => text)).toEqual(missed.slice(-19));
    expect(gaps).toEqual([{ conversation: { account: alice.account } }]);
    expect(await bob.search("old")).toEqual([]);

    const timeline = bob.timeline({ account: alice.account });
    timeline.subscribe(() => {});
    timeline.showNewest(300);
    await expect.poll(() => timeline.getSnapshot().items.map(({ text }) => text)).toEqual(["edited", ...missed]);
  } finally {
    await bob.close();
  }
});

test("a long list syncs by its handle, and its saved token stays valid", async ({ logIn }) => {
  let sent = "";
  class WebSocket extends NodeWebSocket {
    constructor(url: string) {
      super(url);
      const send = this.send.bind(this);
      this.send = (frame) => {
        sent += Buffer.from(frame).toString();
        send(frame);
      };
    }
  }
  const alice = await logIn("alice", undefined, { extensions: true, WebSocket });
  await Promise.all(Array.from({ length: 40 }, () => alice.createRoom("room")));
  await expect.poll(() => alice.syncConversations().then(() => sent)).toContain('"token":"~');
  await alice.createRoom("last");
  await alice.syncConversations();
  const saved = alice.exportConversations();
  expect(saved.token).toContain(".");
  sent = "";
  const restored = await logIn({ name: "alice", password: "secret" }, undefined, { sync: saved, WebSocket });
  await restored.syncConversations();
  expect(restored.conversations).toHaveLength(41);
  expect(sent).not.toContain('"op":"conversations","limit"');
});
