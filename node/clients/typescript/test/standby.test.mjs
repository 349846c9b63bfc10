import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { Connection } from "../dist/connection.js";
import { follow } from "../dist/standby.js";
import { fakeServer } from "./fake_server.mjs";

const HOME = "wss://home/tim";

/** Returns an address's connection that is online at its home. `sockets` has each attempt, and none responds by itself. */
async function atHome(context, standbyUrl, fetch = globalThis.fetch) {
  context.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  context.mock.method(performance, "now", () => Date.now());
  const sockets = [];
  class WebSocket extends fakeServer().WebSocket {
    constructor(url) {
      super();
      sockets.push(Object.assign(this, { url }));
    }
  }
  const client = new EventEmitter();
  const options = { url: HOME, credentials: { token: "t" }, device: { id: "phone" }, WebSocket, fetch };
  const connection = new Connection(options, { state: (change) => client.emit("state", change), frame() {} });
  context.after(() => connection.close());
  const request = async () => ({ token: "pass", network: { standby: { clientUrl: standbyUrl } } });
  const [store, keys] = [{ load: async () => undefined }, { run: async () => {} }];
  follow({ connection, client, options, request, store, keys, network: {}, account: () => "me", notify() {} });

  /** Lets time pass until `holds`, for a minute at most, and returns whether it does. */
  async function until(holds) {
    for (let steps = 0; steps < 240 && !holds(); steps++) {
      context.mock.timers.tick(250);
      await new Promise(setImmediate);
    }
    return holds();
  }
  connection.start();
  await until(() => sockets[0]?.sent.length);
  sockets[0].answer();
  return { connection, client, sockets, until };
}

test("a home that hangs is left for a standby with TLS, and never for one without", async (context) => {
  for (const [url, isUsed] of [
    ["wss://standby/tim", true],
    ["ws://standby/tim", false],
  ]) {
    await context.test(url, async (inner) => {
      const { sockets, until } = await atHome(inner, url);
      const logins = () => sockets.filter((socket) => socket.url === url).flatMap(({ sent }) => sent);
      assert.equal(await until(() => logins().length > 0), isUsed);
      if (isUsed) assert.equal(JSON.parse(logins()[0].subarray(1)).extend["tim.credential"], "pass");
    });
  }
});

test("a logout at the standby names a new home, erases nothing, and opens no other session", async (context) => {
  for (const [response, kind, timCode] of [
    [{ error: { code: 4115, info: "TIM-P214 log in at wss://new/tim" } }, "rejected", "TIM-P214"],
    [{ conversations: [] }, "loggedOut", undefined],
  ]) {
    await context.test(kind, async (inner) => {
      const fetch = async () => new Response(Buffer.from(`b${JSON.stringify(response)}`));
      const { connection, client, sockets, until } = await atHome(inner, "wss://standby/tim", fetch);
      await until(() => sockets.at(-1).url !== HOME && sockets.at(-1).sent.length > 0);
      const [socket, attempts] = [sockets.at(-1), sockets.length];
      socket.answer();
      let cause;
      client.on("state", ({ error }) => (cause = error));
      socket.push([12], { timType: 20, ok: true, n: "deviceRemoved" });
      socket.drop();
      await until(() => connection.state === "closed");
      assert.deepEqual([cause.kind, cause.timCode, sockets.length], [kind, timCode, attempts]);
    });
  }
});
