import { randomBytes } from "node:crypto";
import { type Client, Code, type Conversation, conversationId } from "../../../node/clients/typescript/src/index.ts";
import { expect } from "../support/fixtures.ts";
import { befriend, NodeWebSocket, record, test } from "./steps.ts";

const config = "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n";
test.use({ clusterOptions: { config, attachments: true } });

const credentials = (name: string) => ({ name, password: "secret" });
const device = (id: string) => ({ sync: true, device: { id } });
const summary = (client: Client, of: Conversation) => () =>
  client.conversations.find(({ conversation }) => conversationId(conversation) === conversationId(of));

test("the conversation list follows messages, edits, reads and other devices", async ({ logIn }) => {
  const [alice, bob] = [await logIn("alice", undefined, device("a")), await logIn("bob", undefined, device("phone"))];
  const [toAlice, toBob] = [{ account: alice.account }, { account: bob.account }];
  const [edits, typing, messages] = [record(bob, "edited"), record(bob, "typing"), record(bob, "message")];
  const [reactions, reads, errors] = [record(alice, "reaction"), record(alice, "read"), record(bob, "error")];
  await alice.addFriend(bob.account, "hello");
  await expect.poll(summary(bob, toAlice)).toMatchObject({ contact: "incoming", preview: { text: "hello" } });
  await bob.addFriend(alice.account);

  alice.sendTyping(toBob);
  await expect.poll(() => typing).toEqual([{ conversation: toAlice, ...toAlice }]);
  const first = await alice.send(toBob, "one");
  const { mid } = await alice.send(toBob, { text: "tow", replyTo: first.mid, extend: { a: "b" } });
  await expect.poll(summary(bob, toAlice)).toMatchObject({ contact: "friend", unread: 2, preview: { text: "tow" } });
  const edit = await alice.edit(toBob, mid, "two");
  await expect.poll(summary(bob, toAlice)).toMatchObject({ unread: 2, preview: { text: "two" } });
  await expect.poll(() => edits).toEqual([{ ...edit, conversation: toAlice, mid, text: "two" }]);
  expect(messages.map(({ replyTo, extend }) => [replyTo, extend])).toEqual([
    [undefined, undefined],
    [first.mid, { a: "b" }],
  ]);
  await expect(bob.edit(toAlice, mid, "mine")).rejects.toMatchObject({ kind: "rejected" });

  const changes = [
    await bob.react(toAlice, first.mid, "👎"),
    await bob.react(toAlice, first.mid, ""),
    await bob.react(toAlice, mid, "👍"),
  ];
  await expect.poll(() => reactions).toEqual(changes.map((change) => ({ ...change, conversation: toBob })));

  const saved = JSON.parse(JSON.stringify(bob.exportConversations()));
  let restored: unknown;
  const laptop = await logIn(
    credentials("bob"),
    (client) => {
      restored = summary(client, toAlice)();
    },
    { ...device("laptop"), sync: saved },
  );
  expect(restored).toMatchObject({ unread: 2 });
  expect(await laptop.historyPage(toAlice, { limit: 1 })).toMatchObject({
    messages: [
      { text: "two", replyTo: first.mid, editedAtNs: edit.timestampNs, reactions: [{ ...toBob, text: "👍" }] },
    ],
    more: true,
  });
  expect((await laptop.historyPage(toAlice, { before: mid })).messages).toMatchObject([{ text: "one", reactions: [] }]);

  await bob.markRead(toAlice, mid);
  await bob.setPreferences(toAlice, { pinned: true });
  expect(summary(bob, toAlice)()).toMatchObject({ unread: 0, pinned: true });
  await expect.poll(summary(laptop, toAlice)).toMatchObject({ unread: 0, readMid: mid, pinned: true, muted: false });
  await expect.poll(() => reads).toEqual([{ conversation: toBob, ...toBob, mid }]);
  await expect.poll(summary(alice, toBob)).toMatchObject({ peerReadMid: mid });
  expect((await alice.receipts(toBob)).get(bob.account)).toBe(mid);
  await alice.revoke(toBob, mid);
  await expect.poll(summary(laptop, toAlice)).toMatchObject({ preview: { text: "one" } });

  const { conversations, token } = await bob.conversationPage();
  expect([conversations.length, (await bob.conversationPage({ token })).conversations]).toEqual([1, []]);
  expect((await bob.devices()).map(({ id, current }) => [id, current]).sort()).toEqual([
    ["laptop", false],
    ["phone", true],
  ]);
  await bob.removeDevice("laptop");
  await expect.poll(() => laptop.state).toBe("closed");
  expect(errors).toEqual([]);
});

test("moderation, and edits in a room with hidden history", async ({ logIn }) => {
  const [alice, bob] = [await logIn("alice", undefined, device("a")), await logIn("bob", undefined, device("b"))];
  const edits = record(bob, "edited");
  const room = await alice.createRoom("team");
  await alice.configureRoom(room, { historyHidden: true });
  const early = await alice.send({ room }, "early");
  await alice.addMember(room, bob.account);
  const late = await alice.send({ room }, "late");
  await alice.edit({ room }, early.mid, "secret");
  const edit = await alice.edit({ room }, late.mid, "visible");
  await expect.poll(() => edits).toEqual([edit]);

  await alice.muteMember(room, bob.account, 600);
  await expect(bob.send({ room }, "hi")).rejects.toMatchObject({ code: Code.Forbidden });
  await expect(bob.configureRoom(room, { closed: true })).rejects.toMatchObject({ code: Code.Forbidden });
  await alice.configureRoom(room, { closed: true });
  const state = { topic: "team", members: 2, moderator: false, closed: true, historyHidden: true };
  await expect.poll(summary(bob, { room })).toMatchObject({ ...state, mutedUntil: expect.any(Number) });
});

test.describe("behind a proxy", () => {
  test.use({ clusterOptions: { attachments: true, prefix: "/im/" } });

  test("attachments are uploaded with progress and downloaded in ranges", async ({ logIn }) => {
    const [alice, bob] = [await logIn("alice"), await logIn("bob")];
    const [toAlice, toBob] = [{ account: alice.account }, { account: bob.account }];
    const messages = record(bob, "message");
    await befriend(alice, bob);
    const { attachmentBytesMax } = await alice.limits();
    await expect(alice.upload(toBob, new Uint8Array(attachmentBytesMax + 1))).rejects.toMatchObject({
      kind: "rejected",
    });

    const [content, progress] = [randomBytes(300_000), [] as number[][]];
    const options = { name: "grüß.png", mediaType: "image/png" };
    const attachment = await alice.upload(toBob, content, { ...options, onProgress: (...sent) => progress.push(sent) });
    expect([attachment, progress.at(-1)]).toEqual([
      { ...options, id: expect.any(String), size: 300_000 },
      [300_000, 300_000],
    ]);
    const { mid } = await alice.send(toBob, { attachment });
    await expect.poll(() => messages).toMatchObject([{ attachment, extend: undefined }]);
    for (const [start, end] of [[], [65_530, 65_540], [299_998, 400_000], [300_000]]) {
      expect(content.subarray(start, end).equals(await bob.download(toAlice, mid, { start, end }))).toBe(true);
    }
    const empty = await alice.send(toBob, { attachment: await alice.upload(toBob, new Blob([])) });
    expect(await bob.download(toAlice, empty.mid)).toHaveLength(0);

    const { url } = await bob.downloadUrl(toAlice, mid);
    expect((await fetch(url, { method: "HEAD" })).status).toBe(200);
    await alice.revoke(toBob, mid);
    await expect(bob.download(toAlice, mid)).rejects.toMatchObject({ kind: "rejected" });
  });
});

test("a subscription and a changed password survive a reconnect", async ({ logIn }) => {
  const sockets: { terminate(): void }[] = [];
  class WebSocket extends NodeWebSocket {
    constructor(url: string) {
      super(url);
      sockets.push(this);
    }
  }
  const [alice, bob] = [await logIn("alice"), await logIn("bob", undefined, { WebSocket })];
  const [frames, errors] = [record(bob, "stream"), record(bob, "error")];
  await expect(bob.changePassword("wrong", "new")).rejects.toMatchObject({ code: Code.Forbidden });
  await bob.changePassword("secret", "new");
  const room = await alice.createVirtualRoom();
  await expect(bob.allowPush(room, bob.account)).rejects.toMatchObject({ code: Code.Forbidden });
  await alice.allowPush(room, bob.account);
  await bob.subscribe(room);

  sockets[0]?.terminate();
  await expect.poll(() => [sockets.length, bob.state]).toEqual([2, "online"]);
  await expect
    .poll(() => alice.pushStream(room, Uint8Array.of(0, 255), 7) && frames[0])
    .toEqual({ room, from: alice.account, dtype: 7, data: Uint8Array.of(0, 255) });
  await bob.unsubscribe(room);
  await alice.removeVirtualRoom(room);
  await expect(bob.subscribe(room)).rejects.toMatchObject({ kind: "rejected" });
  expect(errors).toEqual([]);
});
