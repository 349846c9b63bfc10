import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { Client } from "../dist/index.js";

globalThis.fetch = async () => new Response("", { status: 404 });

/** Returns a client on fake sockets, and a function that waits for its next login attempt. */
function setUp(context, options) {
  const server = new EventEmitter();
  class WebSocket extends EventEmitter {
    sent = [];
    addEventListener = this.on;
    constructor() {
      super();
      setImmediate(() => this.emit("open"));
    }
    send(frame) {
      if (this.sent.push(Buffer.from(frame)) === 1) server.emit("login", this, JSON.parse(this.sent[0].subarray(1)));
    }
    close() {}
    push(header, payload) {
      this.emit("message", { data: Uint8Array.from([...header, ...Buffer.from(JSON.stringify(payload))]).buffer });
    }
    answer(code) {
      this.push([12], { timType: 16, ok: !code, n: "me", error: code && { code } });
    }
    drop() {
      this.emit("close", { code: 1012, reason: "" });
    }
  }
  const client = new Client({ url: "ws://127.0.0.1/tim", credentials: { token: "t" }, WebSocket, ...options });
  context.after(() => client.close());
  return { client, login: () => once(server, "login") };
}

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

test("connect times out if no login succeeds", async (context) => {
  const { client } = setUp(context, { timeoutMs: 1 });
  await assert.rejects(client.connect(), { kind: "timeout" });
  await assert.rejects(client.friends(), { kind: "closed" });
});
