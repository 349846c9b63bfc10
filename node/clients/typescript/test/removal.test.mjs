import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeviceRemoved } from "../dist/index.js";
import { keys, open, until, used } from "./fake_app.mjs";
import { setUp } from "./fake_server.mjs";

const refusal = (info) => ({ timType: 16, error: { code: 4115, info } });

for (const [name, ack, isErased] of [
  ["a removal's logout", { timType: 20, ok: true, n: "deviceRemoved" }, true],
  ["a removed device's refused login", refusal("TIM-P260 this device was removed"), true],
  ["another logout", { timType: 20, ok: true }, false],
  ["another refused login", refusal("token error"), false],
]) {
  test(`${name} ${isErased ? "erases" : "keeps"} the storage and the keys`, async (context) => {
    const [storage, states] = [await used(context), new Map([["me", Uint8Array.of(1)]])];
    const encryption = {
      load: async (account) => states.get(account),
      save: async (account, state) => Boolean(state ? states.set(account, state) : states.delete(account)),
    };
    const { messenger, socket } = await open(context, storage, { encryption });
    socket.push([12], ack);
    const { ended, cause } = await until(messenger.status, ({ state }) => state === "closed");
    await messenger.close();
    assert.deepEqual([ended, isDeviceRemoved(cause)], ["loginRequired", isErased]);
    assert.deepEqual([(await keys(storage, "")).length === 0, states.size === 0], [isErased, isErased]);
  });
}

test("a reconnect does not undo a removal", async (context) => {
  const { client, login } = setUp(context, { device: { id: "phone" } });
  void client.connect();
  const [socket, first] = await login();
  socket.answer();
  const again = login();
  socket.drop();
  const [, second] = await again;
  assert.deepEqual([first.extend["tim.returning"], second.extend["tim.returning"]], [undefined, "1"]);
});
