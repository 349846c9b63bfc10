import { createHmac } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Client, Code, register, requestToken } from "../../../node/clients/typescript/src/index.ts";
import { expect } from "../support/fixtures.ts";
import { befriend, record, test, texts, webSocketUrl } from "./steps.ts";

const numbers = (count: number) => Array.from({ length: count }, (_, index) => String(index));

test.use({
  clusterOptions: { config: "[sessions]\nlogin_interval_seconds = 0\n[limits]\nframe_bytes_max = 262144\n" },
});

test("direct chats: friends, messages, history, presence, profiles and blocks", async ({ logIn }) => {
  const [alice, bob] = [await logIn("alice"), await logIn("bob")];
  const [toBob, toAlice] = [{ account: bob.account }, { account: alice.account }];
  const [notices, messages, revoked] = [record(bob, "notice"), record(bob, "message"), record(bob, "revoked")];
  const [transient, presence, burned] = [record(bob, "transient"), record(bob, "presence"), record(alice, "burned")];
  const [own, errors] = [record(alice, "message"), record(alice, "error")];
  expect(await alice.friends()).toEqual([]);
  await expect(alice.send(toBob, "early")).rejects.toMatchObject({
    kind: "rejected",
    code: Code.Forbidden,
    timCode: expect.stringMatching(/^TIM-/),
  });
  await befriend(alice, bob);
  expect(await Promise.all([alice.friends(), alice.blocked()])).toEqual([[bob.account], []]);
  await expect
    .poll(() => notices)
    .toMatchObject([
      { type: "friendRequest", ...toAlice, text: "hello" },
      { type: "friendAdded", ...toAlice },
    ]);
  await expect(alice.addFriend(bob.account)).rejects.toMatchObject({ code: Code.Repeated });

  const content = { text: "0", data: Uint8Array.of(0, 255), extend: { a: "b" }, udtype: 7 };
  const first = await alice.send(toBob, content);
  await expect.poll(() => messages).toEqual([{ ...first, ...content, conversation: toAlice }]);
  expect(first.timestampNs).toMatch(new RegExp(`^${first.timestamp}\\d{6}$`));
  const second = await alice.send(toBob, "1");
  await Promise.all(["2", "3", "4", "5"].map((text) => alice.send(toBob, text)));
  expect(await texts(bob.history(toAlice, { pageSize: 2 }))).toEqual(numbers(6).reverse());
  expect(await texts(bob.history(toAlice, { before: second.mid }))).toEqual(["0"]);
  await alice.revoke(toBob, first.mid);
  await bob.burn(toAlice, second.mid);
  await expect
    .poll(() => [revoked, burned])
    .toEqual([[{ conversation: toAlice, mid: first.mid }], [{ conversation: toBob, mid: second.mid }]]);
  expect(await texts(bob.history(toAlice, { pageSize: 1 }))).toEqual(["5", "4", "3", "2"]);

  alice.sendTransient(toBob, "typing");
  alice.sendPresence({ status: "all" });
  alice.sendPresence({ status: "one" }, [bob.account]);
  await expect
    .poll(() => [transient, presence])
    .toMatchObject([[{ text: "typing" }], [{ ...toAlice, status: "all" }, { status: "one" }]]);
  await alice.updateProfile({ nickName: "Alice" });
  expect([...(await bob.profiles([alice.account, "unknown"]))]).toMatchObject([[alice.account, { nickName: "Alice" }]]);

  const [oversized, next] = [alice.send(toBob, "x".repeat(300_000)), alice.send(toBob, "next")];
  await expect(oversized).rejects.toMatchObject({ code: Code.Invalid });
  await next;
  await bob.block(alice.account);
  expect(await bob.blocked()).toEqual([alice.account]);
  await bob.removeFriend(alice.account);
  expect([await bob.blocked(), own, errors]).toEqual([[], [], []]);
});

test("rooms", async ({ logIn }) => {
  const [alice, bob] = [await logIn("alice"), await logIn("bob")];
  const [requests, notices, messages] = [record(alice, "notice"), record(bob, "notice"), record(bob, "message")];
  const errors = record(bob, "error");
  const room = await alice.createRoom("plans");
  await expect(bob.members(room)).rejects.toMatchObject({ code: Code.Invalid });
  await bob.joinRoom(room, "please");
  await expect.poll(() => requests).toContainEqual({ type: "joinRequest", account: bob.account, room, text: "please" });
  await alice.rejectJoin(room, bob.account);
  await alice.addMember(room, bob.account);
  const [dissolved, rooms] = [bob.dissolveRoom(room), bob.rooms()];
  await expect(dissolved).rejects.toMatchObject({ kind: "rejected" });
  expect([await rooms, (await bob.members(room)).sort()]).toEqual([[room], [alice.account, bob.account].sort()]);
  await alice.updateRoom(room, { topic: "trips" });
  expect((await bob.roomDetails([room])).get(room)).toMatchObject({ topic: "trips", founder: alice.account, gtype: 1 });

  const sent = await alice.send({ room }, "all");
  await expect.poll(() => messages).toEqual([sent]);
  await alice.send({ room, account: bob.account }, "you");
  await expect.poll(() => messages[1]?.conversation).toEqual({ room, account: alice.account });
  await alice.revoke({ room }, sent.mid);
  expect(await texts(bob.history({ room }))).toEqual([]);
  await alice.removeMember(room, bob.account);
  await expect.poll(() => notices.map(({ type }) => type)).toEqual(["joinRejected", "addedToRoom", "removedFromRoom"]);

  const open = await alice.createRoom("lobby", { open: true });
  await bob.joinRoom(open);
  await alice.removeMember(open, bob.account, { ban: true });
  expect(await alice.banned(open)).toEqual([bob.account]);
  await expect(bob.joinRoom(open)).rejects.toMatchObject({ code: Code.Blocked });
  await alice.addMember(room, bob.account);
  await bob.leaveRoom(room, { block: true });
  await alice.dissolveRoom(room);
  expect([await bob.blockedRooms(), await alice.rooms(), errors]).toEqual([[room], [open], []]);
});

test("a message whose handler failed is delivered to the next session", async ({ logIn }) => {
  const [alice, bob] = [await logIn("alice"), await logIn("bob")];
  await befriend(alice, bob);
  const [errors, states] = [record(bob, "error"), record(bob, "state")];
  bob.on("message", () => Promise.reject(new Error("disk full")));
  await alice.send({ account: bob.account }, "keep");
  await expect.poll(() => errors[0]?.kind).toBe("handler");
  await expect(logIn({ name: "bob", password: "wrong" })).rejects.toMatchObject({ code: Code.Forbidden });

  const log: unknown[] = [];
  await logIn({ name: "bob", password: "secret" }, (client) => {
    client.on("message", ({ text }) => log.push(text));
    client.on("synced", () => log.push("synced"));
  });
  await expect.poll(() => log).toEqual(["keep", "synced"]);
  await expect.poll(() => states).toMatchObject([{ state: "closed", error: { kind: "loggedOut" } }]);
});

/** Sends 60 messages each way, and calls `interrupt` in the middle. Checks that all arrive once and in order. */
async function chatAcross(alice: Client, bob: Client, interrupt: () => Promise<unknown>): Promise<void> {
  await befriend(alice, bob);
  const received = [record(alice, "message"), record(bob, "message")];
  const states = record(alice, "state");
  const send = (from: Client, { account }: Client) => numbers(60).map((text) => from.send({ account }, text));
  const sent = [...send(alice, bob), ...send(bob, alice)];
  await sent[10];
  await Promise.all([interrupt(), ...sent]);
  await expect.poll(() => states.at(-1)?.state).toBe("online");
  await expect
    .poll(() => received.map((messages) => messages.map(({ text }) => text)))
    .toEqual([numbers(60), numbers(60)]);
  expect(await texts(alice.history({ account: bob.account }))).toHaveLength(120);
}

test("a chat survives a node kill, with a password and with a resumed token", async ({ logIn, cluster }) => {
  const [url, account] = [webSocketUrl(cluster), { name: "bob", password: "secret" }];
  await register(url, account);
  await expect(register(url, account)).rejects.toMatchObject({ code: Code.Exists });
  const bob = await logIn({ token: await requestToken(url, account) });
  await chatAcross(await logIn("alice"), bob, () => cluster.kill().then(cluster.start));
});

test.describe("with two data centres", () => {
  test.use({ clusterOptions: { secondDataCenter: true } });

  test("the client fails over to a URL from /route", async ({ logIn, cluster }) => {
    const alice = await logIn("alice");
    // The account must have reached the other data centre, and the client must know its URL.
    const { dataCenters } = await (await fetch(`${cluster.url}route`)).json();
    const { url } = dataCenters.find(({ url }: { url: string }) => !url.includes(new URL(cluster.url).host));
    await expect(() => requestToken(url, { name: "alice", password: "secret" })).toPass();
    await cluster.kill();
    expect((await alice.profiles([alice.account])).size).toBe(1);
  });
});

test.describe("with a JWT issuer", () => {
  const secret = "0123456789abcdef".repeat(4);
  test.use({
    // biome-ignore lint/correctness/noEmptyPattern: Playwright requires a destructuring pattern.
    clusterOptions: async ({}, use) => {
      const file = join(mkdtempSync(join(tmpdir(), "tim-jwt-")), "secret");
      writeFileSync(file, secret, { mode: 0o600 });
      await use({
        config: `[accounts.jwt]\nissuer = "id"\naudience = "chat"\nalgorithms = ["HS256"]\nsecret_file = "${file}"\n`,
      });
      rmSync(join(file, ".."), { recursive: true });
    },
  });

  function jwt(lifetimeSeconds: number): string {
    const iat = Math.floor(Date.now() / 1000);
    const claims = { iss: "id", aud: "chat", sub: "alice", iat, exp: iat + lifetimeSeconds };
    const signed = [{ alg: "HS256" }, claims]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`;
  }

  test("a JWT logs in until it expires", async ({ logIn, cluster }) => {
    await expect(logIn({ token: jwt(-600) })).rejects.toMatchObject({ code: Code.Token });
    expect((await logIn({ token: async () => jwt(600) })).account).toBe(await cluster.accountId("alice"));
  });
});
