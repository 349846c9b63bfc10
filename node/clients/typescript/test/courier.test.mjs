import assert from "node:assert/strict";
import { test } from "node:test";
import { Courier } from "../dist/courier.js";

const STANDBY = { url: "ws://standby" };

/** Returns an outbox at the standby, whose hosts never sync. `hidden` has what each `hide` has covered at the home. */
function atStandby(context, chat, entries = []) {
  const connection = { state: "online", generation: 1, standby: STANDBY, atStandby: STANDBY };
  context.after(() => Object.assign(connection, { state: "closed" }));
  const hidden = [];
  async function call({ payload: { op, mid = chat.newest } }) {
    if (op === "history") return [{ messages: chat.newest ? [{ message: { mid: chat.newest } }] : [] }];
    if (op === "hide" && !connection.atStandby) hidden.push(mid);
    return [{ outbox: { lacksState: true } }];
  }
  const store = { load: async () => Buffer.from(JSON.stringify({ entries })), save: async () => true };
  const host = { connection, call, store, client: { on() {} }, network: {}, outboxSize: 9, timeoutMs: 60_000 };
  const courier = new Courier({ ...host, account: () => "me", epoch: () => 0, notify() {} });
  const request = (op) => courier.call({ kind: "extension", command: 98, payload: { id: 1, op, peer: "bob" } });
  async function returnHome() {
    Object.assign(connection, { atStandby: undefined, generation: 2 });
    await request("receipts");
    return hidden;
  }
  return { request, returnHome };
}

test("a repeated hide covers no later message", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  for (const [newest, covered] of [
    [7, [7]],
    [0, []],
  ]) {
    const chat = { newest };
    const { request, returnHome } = atStandby(context, chat);
    await request("hide");
    chat.newest++;
    assert.deepEqual(await returnHome(), covered);
  }
});

test("a hide that 0.8.0 has saved without a position is not repeated", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const repeats = [{ op: "hide", peer: "bob" }];
  const entry = { ...STANDBY, epoch: 0, peer: "bob", changedMs: Date.now(), events: [], repeats };
  assert.deepEqual(await atStandby(context, { newest: 8 }, [entry]).returnHome(), []);
});
