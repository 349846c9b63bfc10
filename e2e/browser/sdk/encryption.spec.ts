import { randomBytes } from "node:crypto";
import { type Client, type Conversation, newMessageId } from "../../../node/clients/typescript/src/index.ts";
import { expect } from "../support/fixtures.ts";
import { befriend, memoryStore, NodeWebSocket, record, test, texts } from "./steps.ts";

const config = "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n";
test.use({ clusterOptions: { config, attachments: true } });

const credentials = (name: string) => ({ name, password: "secret" });
const device = (id: string, encryption = memoryStore()) => ({ device: { id }, encryption });
const newest = async (client: Client, of: Conversation) => (await client.historyPage(of, { limit: 1 })).messages[0];

async function setUp({ encryption }: Client): Promise<string> {
  const key = await encryption.generateRecoveryKey();
  await encryption.create(key, "test");
  return key;
}

test("a direct conversation is encrypted, with edits, reactions, files and further devices", async ({ logIn }) => {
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
  const alice = await logIn("alice", undefined, { ...device("laptop"), WebSocket });
  const bob = await logIn("bob", undefined, { ...device("phone"), WebSocket });
  const [toAlice, toBob] = [{ account: alice.account }, { account: bob.account }];
  const [messages, edits, reactions] = [record(bob, "message"), record(bob, "edited"), record(alice, "reaction")];
  await befriend(alice, bob);
  const key = await setUp(alice);
  const plain = await alice.send(toBob, "plain");
  await expect(alice.encryption.enable(toBob)).rejects.toMatchObject({ reason: "peerNotSetUp", account: bob.account });
  await setUp(bob);
  await alice.encryption.enable(toBob);

  const file = new Uint8Array(randomBytes(1_100_000));
  const attachment = await alice.upload(toBob, file, { name: "marker.bin" });
  const { mid } = await alice.send(toBob, { text: "marker 1", replyTo: plain.mid, attachment });
  await alice.edit(toBob, mid, { text: "marker 2", extend: { marker: "3" } });
  await bob.react(toAlice, mid, "marker 4");
  await expect.poll(() => edits).toMatchObject([{ mid, text: "marker 2", encrypted: { verified: false } }]);
  await expect.poll(() => reactions).toMatchObject([{ mid, text: "marker 4" }]);
  expect(messages.map(({ text, encrypted }) => [text, Boolean(encrypted)])).toEqual([
    ["plain", false],
    ["marker 1", true],
  ]);
  const edited = { text: "marker 2", extend: { marker: "3" }, replyTo: plain.mid, attachment };
  expect(await newest(bob, toAlice)).toMatchObject({ ...edited, reactions: [{ text: "marker 4" }] });
  expect(Buffer.from(await bob.download(toAlice, mid)).equals(file)).toBe(true);
  expect(await bob.download(toAlice, mid, { start: 7, end: 9 })).toEqual(file.slice(7, 9));
  await bob.react(toAlice, mid, "");
  expect((await newest(alice, toBob)).reactions).toEqual([]);

  const tablet = await logIn(credentials("alice"), undefined, { ...device("tablet"), WebSocket });
  expect(await tablet.encryption.status()).toBe("needsRecoveryKey");
  expect(await newest(tablet, toBob)).toMatchObject({ text: undefined, unreadable: { reason: "deviceNotReady" } });
  await expect(tablet.send(toBob, "marker 5")).rejects.toMatchObject({ kind: "encryption", reason: "notReady" });
  const wrongKey = await tablet.encryption.generateRecoveryKey();
  await expect(tablet.encryption.addDevice(wrongKey, "tablet")).rejects.toMatchObject({ reason: "wrongRecoveryKey" });
  await tablet.encryption.addDevice(key, "tablet");
  expect(await texts(tablet.history(toBob))).toEqual(["marker 2", "plain"]);

  // The removal makes Bob's session stale, so his first message is encrypted twice.
  await alice.encryption.removeDevice(key, "tablet");
  await Promise.all(["marker 6", "marker 7"].map((text) => bob.send(toAlice, text)));
  expect(await texts(alice.history(toBob))).toEqual(["marker 7", "marker 6", "marker 2", "plain"]);
  expect(sent).toContain("plain");
  expect(sent).not.toContain("marker");
});

test("a send that is repeated with its ID after a restart is stored once", async ({ logIn }) => {
  const laptop = device("laptop");
  let alice = await logIn("alice", undefined, laptop);
  const bob = await logIn("bob", undefined, device("phone"));
  const toBob = { account: bob.account };
  await befriend(alice, bob);
  await Promise.all([alice, bob].map(setUp));
  await expect(alice.send(toBob, "x", { id: "9007199254740993" })).rejects.toThrow(RangeError);
  for (const text of ["plain", "encrypted"]) {
    if (text === "encrypted") await alice.encryption.enable(toBob);
    const id = newMessageId();
    const content = { text, attachment: await alice.upload(toBob, new Uint8Array(10)) };
    const { mid } = await alice.send(toBob, content, { id });
    alice.close();
    alice = await logIn(credentials("alice"), undefined, laptop);
    expect(await alice.send(toBob, content, { id })).toMatchObject({ id, mid, text });
  }
  expect(await texts(bob.history({ account: alice.account }))).toEqual(["encrypted", "plain"]);
});

test("the founder admits members to an encrypted room, and removes them", async ({ logIn }) => {
  const clients = await Promise.all(["alice", "bob", "carol"].map((name) => logIn(name, undefined, device(name))));
  const [alice, bob, carol] = clients;
  await Promise.all(clients.map(setUp));
  const room = await alice.createRoom("plans");
  await alice.encryption.enable({ room });
  await alice.send({ room }, "before");
  await Promise.all([bob, carol].map(({ account }) => alice.addMember(room, account)));
  expect((await bob.send({ room }, "all three")).excluded).toEqual([]);
  expect((await carol.historyPage({ room })).messages).toMatchObject([
    { text: "all three" },
    { unreadable: { reason: "noKey" } },
  ]);
  await alice.removeMember(room, carol.account);
  await bob.send({ room }, "only two");
  expect(await texts(alice.history({ room }))).toEqual(["only two", "all three", "before"]);
  expect(await alice.encryption.members(room)).toHaveLength(2);
});

test("a client with outdated state does not overwrite a shared store", async ({ logIn }) => {
  const store = memoryStore();
  const first = await logIn("alice", undefined, device("first", store));
  const second = await logIn(credentials("alice"), undefined, device("second", store));
  expect(await second.encryption.status()).toBe("notSetUp");
  await setUp(first);
  // This creates a state without keys, and tries to save it.
  await second.encryption.identity(second.account);
  expect(await second.encryption.status()).toBe("ready");
  expect(await second.encryption.fingerprint()).toBe(await first.encryption.fingerprint());

  await expect(first.deleteAccount("wrong")).rejects.toMatchObject({ kind: "rejected" });
  await first.deleteAccount("secret");
  expect([first.state, await store.load(first.account)]).toEqual(["closed", undefined]);
});
