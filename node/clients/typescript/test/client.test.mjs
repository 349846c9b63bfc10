import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { setUp } from "./fake_server.mjs";

test("a token is reused until it is rejected, and a rejected new one is final", async (context) => {
  let issued = 0;
  const { client, login } = setUp(context, { credentials: { token: () => `token ${++issued}` } });
  void client.connect();
  const tokens = [];
  for (const code of [undefined, 4115, 4115]) {
    const [socket, { token }] = await login();
    tokens.push(token);
    socket.answer(code);
    socket.drop();
  }
  assert.deepEqual([tokens, client.state], [["token 1", "token 1", "token 2"], "closed"]);
});

test("an expired JWT is renewed before the login, also if the clock is behind", async (context) => {
  let now = Date.now();
  context.mock.method(Date, "now", () => now);
  for (const behindSeconds of [0, 3600]) {
    let issued = 0;
    const token = () => {
      const iat = Math.floor(now / 1000) + behindSeconds;
      return `e30.${Buffer.from(JSON.stringify({ iat, exp: iat + 60, sub: "???>>>" })).toString("base64url")}.${++issued}`;
    };
    const { client, login } = setUp(context, { credentials: { token } });
    void client.connect();
    const used = [];
    while (used.length < 3) {
      const [socket, sent] = await login();
      used.push(sent.token.at(-1));
      socket.answer();
      now += 40_000;
      client.disconnect();
      client.reconnectNow();
    }
    assert.deepEqual(used, ["1", "1", "2"]);
  }
});

test("each login syncs, and a sync id is not confirmed on a later connection", async (context) => {
  const { client, login } = setUp(context);
  const handlers = new EventEmitter();
  client.on("message", () => once(handlers, "finish"));
  void client.connect();
  const message = { msType: 2, odType: 1, id: 1, mid: 1, fromTid: { node: "a" } };
  const [first] = await login();
  first.answer();
  first.push([218, 0, 0, 0, 7], message);
  first.drop();
  const [second] = await login();
  second.answer();
  second.push([218, 0, 0, 0, 8], message);
  handlers.emit("finish");
  await new Promise(setImmediate);
  const afterLogin = ({ sent }) => sent.slice(1).map((frame) => frame.toString("hex"));
  assert.deepEqual([afterLogin(first), afterLogin(second)], [["91"], ["91", "8c00000008"]]);
});

test("a server without command 98 fails the new calls and serves the old ones", async (context) => {
  const { client, login } = setUp(context, { sync: true, device: { id: "phone" } });
  const errors = [];
  client.on("error", ({ kind }) => errors.push(kind));
  void client.connect();
  const [socket, { extend }] = await login();
  assert.deepEqual(extend, { "tim.extensions": "1", "tim.batchedReads": "1", "tim.device": "phone" });
  socket.answer();
  await new Promise(setImmediate);
  const [limits, room] = [client.limits(), client.createRoom("notes")];
  client.sendTyping({ account: "a" });
  for (const _ of ["sync", "limits", "typing"]) socket.push([12], { timType: 98, error: { code: 4104 } });
  socket.push([12], { timType: 41, ok: true, t: 8, n: "room" });
  await assert.rejects(limits, { kind: "unsupported", message: /command 98/ });
  assert.equal(await room, "room");
  await new Promise(setImmediate);
  assert.deepEqual([errors, client.state], [["unsupported"], "online"]);
});

test("the list follows an encrypted message as the server has stored it", async (context) => {
  const encryption = { load: async () => undefined };
  const { client, login } = setUp(context, { sync: true, device: { id: "phone" }, encryption });
  void client.connect();
  const [socket] = await login();
  socket.answer();
  await new Promise(setImmediate);
  socket.push([98], { id: 1, conversations: [{ key: "a", peer: "a", timestamp: 0, encrypted: true }], token: "1" });
  const received = new Promise((resolve) => client.on("message", resolve));
  const content = { dataString: "[Encrypted message]", dataBinary: "AA==", extend: { e2: "1", "tim.mentions": "me" } };
  socket.push([218, 0, 0, 0, 7], { msType: 2, odType: 1, id: 1, mid: 1, fromTid: { node: "a" }, ...content });
  assert.equal((await received).unreadable.reason, "deviceNotReady");
  const [{ unread, mentions, preview }] = client.conversations;
  assert.deepEqual([unread, mentions, preview.text], [1, 1, content.dataString]);
});

test("typing is throttled, and invalid numbers never reach the server", async (context) => {
  const { client, login } = setUp(context, { extensions: true });
  void client.connect();
  const [socket] = await login();
  assert.equal(client.sendTyping({ room: "r" }), false);
  socket.answer();
  for (const room of ["r", "r", "s"]) client.sendTyping({ room });
  await assert.rejects(client.markRead({ room: "r" }, 1.5), /mid must be an integer/);
  await assert.rejects(client.react({ room: "r" }, Number.NaN, "x"), /mid must be an integer/);
  assert.deepEqual(socket.sent.slice(2).map((frame) => JSON.parse(frame.subarray(1)).room), ["r", "s"]);
});

test("reconnectNow skips the backoff, and starts no second attempt", async (context) => {
  const { client, login } = setUp(context);
  void client.connect();
  const [first] = await login();
  first.answer();
  context.mock.method(globalThis, "setTimeout", () => {});
  first.drop();
  let attempts = 0;
  context.mock.method(first.constructor.prototype, "send", () => attempts++);
  client.reconnectNow();
  client.reconnectNow();
  for (const _ of ["create", "open"]) await new Promise(setImmediate);
  assert.equal(attempts, 1);
});

test("connect times out if no login succeeds", async (context) => {
  const { client } = setUp(context, { timeoutMs: 1 });
  await assert.rejects(client.connect(), { kind: "timeout" });
  await assert.rejects(client.friends(), { kind: "closed" });
});
