import {
  type Client,
  Code,
  type Conversation,
  conversationId,
  type SearchPage,
} from "../../../node/clients/typescript/src/index.ts";
import { expect } from "../support/fixtures.ts";
import { befriend, memoryStore, NodeWebSocket, record, test } from "./steps.ts";

const config =
  "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n[rooms]\ninvitations_need_consent = true\n";
test.use({ clusterOptions: { config, attachments: true } });

const device = (id: string) => ({ sync: true, device: { id } });
const summary = (client: Client, of: Conversation) => () =>
  client.conversations.find(({ conversation }) => conversationId(conversation) === conversationId(of));
const texts = (messages: { text?: string }[]) => messages.map(({ text }) => text);

/** Returns a WebSocket class that records its sockets and what they send. */
function observed() {
  const seen = { sockets: [] as { terminate(): void }[], sent: "" };
  class WebSocket extends NodeWebSocket {
    constructor(url: string) {
      super(url);
      seen.sockets.push(this);
      const send = this.send.bind(this);
      this.send = (frame) => {
        seen.sent += Buffer.from(frame).toString();
        send(frame);
      };
    }
  }
  return { seen, WebSocket };
}

async function exported(client: Client): Promise<string> {
  let text = "";
  for await (const line of client.exportAccount()) text += line;
  return text;
}

async function search(client: Client, text: string, conversation?: Conversation) {
  const found = [];
  let page: SearchPage | undefined;
  do {
    page = await client.search(text, { conversation, cursor: page?.cursor, limit: 2 });
    found.push(...texts(page.messages));
  } while (page.cursor);
  return found;
}

test("streamed messages, pins, mentions and cleared history", async ({ logIn }) => {
  const { seen, WebSocket } = observed();
  const alice = await logIn("alice", undefined, { ...device("a"), WebSocket });
  const bob = await logIn("bob", undefined, device("b"));
  const [toAlice, toBob] = [{ account: alice.account }, { account: bob.account }];
  const [growing, messages, pins] = [record(bob, "growing"), record(bob, "message"), record(bob, "pins")];
  await befriend(alice, bob);

  const writer = await alice.startMessage(toBob, { mentions: [bob.account] });
  await writer.write("你好");
  await expect.poll(() => texts(growing)).toEqual(["你好"]);
  let late: unknown[] = [];
  const prepare = (client: Client) => {
    late = record(client, "growing");
  };
  await logIn({ name: "bob", password: "secret" }, prepare, device("late"));
  await writer.write(" 😀");
  const whole = { conversation: toAlice, from: alice.account, id: writer.id, text: "你好 😀" };
  await expect.poll(() => [growing.at(-1), late.at(-1)]).toEqual(Array(2).fill({ ...whole, hasGap: false }));
  const { mid } = await writer.finish();
  await expect.poll(() => messages).toMatchObject([{ ...whole, mid, mentions: [bob.account] }]);
  await expect.poll(summary(bob, toAlice)).toMatchObject({ unread: 1, mentions: 1 });

  await alice.streamMessage(toBob, ["a", "b", "c"]);
  const broken = await alice.startMessage(toBob);
  await broken.write("half");
  await expect.poll(() => growing.at(-1)?.text).toBe("half");
  seen.sockets[0]?.terminate();
  await expect.poll(() => messages.at(-1)).toMatchObject({ text: "half", incomplete: true });
  await expect(broken.finish()).rejects.toMatchObject({ timCode: "TIM-P131" });
  expect(texts((await bob.historyPage(toAlice, { after: mid })).messages)).toEqual(["abc", "half"]);

  await alice.pinMessage(toBob, mid);
  await expect.poll(() => pins).toEqual([{ conversation: toAlice }]);
  expect(texts(await bob.pins(toAlice))).toEqual([whole.text]);
  await bob.clearHistory(toAlice);
  await expect.poll(summary(bob, toAlice)).toMatchObject({ clearedMid: messages.at(-1)?.mid, mentions: 0 });
  await bob.hide(toAlice);
  await expect.poll(summary(bob, toAlice)).toBeUndefined();

  const discarded = record(bob, "discarded");
  const refused = await alice.startMessage(toBob);
  await refused.write("spam");
  await expect.poll(() => growing.at(-1)?.text).toBe("spam");
  await bob.block(alice.account);
  await expect.poll(() => discarded).toEqual([{ conversation: toAlice, from: alice.account, id: refused.id }]);
});

test("invitations, search and forwarding with encrypted rooms", async ({ logIn }) => {
  const { seen, WebSocket } = observed();
  const user = async (name: string) => {
    const client = await logIn(name, undefined, { ...device(name), encryption: memoryStore(), WebSocket });
    await client.encryption.create(await client.encryption.generateRecoveryKey(), "test");
    return client;
  };
  const [alice, bob, carol] = [await user("alice"), await user("bob"), await user("carol")];
  const [secret, plain] = [{ room: await alice.createRoom("secret") }, { room: await alice.createRoom("plain") }];
  await alice.encryption.enable(secret);
  for (const { account } of [bob, carol]) await alice.addMember(secret.room, account);
  await expect.poll(summary(bob, secret)).toMatchObject({ invited: true, invitedBy: alice.account });
  expect(await exported(bob)).not.toContain(secret.room);
  await bob.acceptInvitation(secret.room);
  await carol.declineInvitation(secret.room);
  await expect.poll(summary(carol, secret)).toBeUndefined();
  const revoked = await alice.createLink(plain.room, 600);
  await alice.revokeLinks(plain.room);
  await expect(bob.joinByLink(revoked.token)).rejects.toMatchObject({ timCode: "TIM-P132" });
  const { token } = await alice.createLink(plain.room, 600);
  expect(await bob.previewLink(token)).toMatchObject({ room: plain.room, inviter: alice.account });
  expect(await bob.joinByLink(token)).toBe(plain.room);

  await alice.send(plain, "first needle");
  const { mid } = await alice.streamMessage(secret, ["marker ", "typo"], { mentions: "everyone" });
  await alice.edit(secret, mid, "marker Needle");
  await alice.send(plain, "last needle");
  expect(await bob.fetchMessage(secret, mid)).toMatchObject({ mentions: "everyone", extend: undefined });
  await bob.syncConversations();
  expect((await bob.conversationPage()).conversations.map(({ mentions }) => mentions)).toEqual([0, 1]);
  expect(await search(bob, "NEEDLE")).toEqual(["last needle", "marker Needle", "first needle"]);
  expect(await search(bob, "marker", secret)).toEqual(["marker Needle"]);
  await expect(bob.forward(secret, mid, plain)).rejects.toMatchObject({ reason: "plaintextForward" });

  const reactions = record(bob, "reaction");
  await bob.react(secret, mid, "spam");
  await alice.removeReaction(secret.room, mid, bob.account);
  await expect.poll(() => reactions).toMatchObject([{ mid, account: bob.account, text: "" }]);

  const [file, name] = [Uint8Array.of(1, 2, 3), `${"文".repeat(90)}.pdf`];
  let message = await alice.send(plain, { text: "file", attachment: await alice.upload(plain, file, { name }) });
  const uploads = () => seen.sent.split('"op":"upload"').length;
  const keys = [];
  for (const [to, newUploads] of [
    [plain, 0],
    [secret, 1],
    [secret, 0],
    [plain, 1],
  ] as const) {
    const before = uploads();
    message = await bob.forward(message.conversation, message.mid, to, { allowPlaintext: true });
    expect(uploads() - before).toBe(newUploads);
    expect(message).toMatchObject({ text: "file", forwarded: true, attachment: { name: `${"文".repeat(83)}.pdf` } });
    expect(await alice.download(to, message.mid)).toEqual(file);
    if (message.attachment?.key) keys.push(message.attachment.key);
  }
  expect([keys.length, [...keys, "marker"].filter((text) => seen.sent.includes(text))]).toEqual([2, []]);

  await alice.configureRoom(plain.room, { mentionEveryone: "leaders" });
  expect((await bob.roomDetails([plain.room])).get(plain.room)?.mentionEveryone).toBe("leaders");
  await expect(bob.send(plain, { text: "all", mentions: "everyone" })).rejects.toMatchObject({ timCode: "TIM-P181" });
  await alice.configureRoom(plain.room, { announcement: true });
  await expect.poll(summary(bob, plain)).toMatchObject({ announcement: true });
  await bob.hide(plain);
  await bob.hide(secret);
  const lines = await exported(bob);
  expect(lines).toContain("first needle");
  expect(lines).toMatch(/"type":"room".*"encrypted":true/);
  expect(await search(bob, "marker")).toEqual(["marker Needle"]);
});

test("a device credential logs in and reconnects until its device is removed", async ({ logIn }) => {
  const [alice, bob] = [await logIn("alice", undefined, device("a")), await logIn("bob", undefined, device("b"))];
  const profiles = record(alice, "profile");
  await befriend(alice, bob);
  expect([await alice.findAccount("bob"), await alice.findAccount("Bob")]).toEqual([bob.account, undefined]);
  const { credential, expiresAt } = await bob.createDeviceCredential();
  expect(expiresAt).toBeGreaterThan(Date.now());
  bob.close();

  const { seen, WebSocket } = observed();
  const again = await logIn({ credential }, undefined, { ...device("b"), WebSocket });
  await again.changePassword("secret", "new");
  const renewed = await again.createDeviceCredential();
  seen.sockets[0]?.terminate();
  await expect.poll(() => [seen.sockets.length, again.state]).toEqual([2, "online"]);
  await again.updateProfile({ nickName: "Robert" });
  await expect.poll(() => profiles).toEqual([{ account: bob.account }]);

  await (await logIn({ name: "bob", password: "new" })).removeDevice("b");
  await expect(logIn(renewed, undefined, device("b"))).rejects.toMatchObject({ code: Code.Token });
});
