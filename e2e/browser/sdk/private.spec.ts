import type { Client } from "../../../node/clients/typescript/src/index.ts";
import { expect } from "../support/fixtures.ts";
import { memoryStore, NodeWebSocket, record, test, webSocketUrl } from "./steps.ts";

test.use({ clusterOptions: { config: "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n" } });

const device = (id: string) => ({ device: { id }, encryption: memoryStore() });

async function setUp(client: Client) {
  const key = await client.encryption.generateRecoveryKey();
  await client.encryption.create(key, "test");
  return { key, contacts: await client.privateContacts() };
}

test("deleting an account deletes the mailboxes of all its devices, unless it is refused", async ({ logIn }) => {
  const [alice, bob] = [await logIn("alice", undefined, device("laptop")), await logIn("bob", undefined, device("a"))];
  const [{ key, contacts }, { contacts: bobs }] = [await setUp(alice), await setUp(bob)];
  const errors = record(alice, "error");
  const toAlice = await bobs.accept((await contacts.invite()).text);
  await expect(alice.deleteAccount("wrong")).rejects.toMatchObject({ kind: "rejected" });
  expect(await bobs.send(toAlice, "still there")).toMatchObject({ pending: false });

  const phone = await logIn({ name: "alice", password: "secret" }, undefined, device("phone"));
  await phone.encryption.addDevice(key, "phone");
  const { text } = await (await phone.privateContacts()).invite();
  await alice.deleteAccount("secret");
  await bobs.send(toAlice, "gone");
  expect(bobs.list).toMatchObject([{ state: "unreachable" }]);
  await expect(bobs.accept(text)).rejects.toMatchObject({ reason: "withdrawnInvitation" });
  expect(errors.filter(({ reason }) => reason === "mailboxesRemain")).toEqual([]);
});

test("a contact's slow cluster is accepted, and gets messages in the background", async ({ logIn, cluster }) => {
  // The node also serves this path, which the SDK takes for another cluster.
  const slowUrl = webSocketUrl(cluster).replace(/tim$/, "");
  class WebSocket extends NodeWebSocket {
    constructor(url: string) {
      super(url);
      const send = this.send.bind(this);
      if (url === slowUrl) this.send = (frame) => void setTimeout(() => send(frame), 700);
    }
  }
  const { contacts } = await setUp(await logIn("alice", undefined, { ...device("laptop"), WebSocket }));
  const { contacts: bobs } = await setUp(await logIn("bob", undefined, { ...device("phone"), url: slowUrl }));
  const toBob = await contacts.accept((await bobs.invite()).text);
  for (const text of ["one", "two"]) expect(await contacts.send(toBob, text)).toMatchObject({ pending: true });
  await expect.poll(() => contacts.list).toMatchObject([{ pending: 0 }]);
  await expect.poll(() => bobs.list).toMatchObject([{ unread: 2 }]);
});
