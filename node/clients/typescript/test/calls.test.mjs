import assert from "node:assert/strict";
import { webcrypto } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { decrypt, deriveKey, encrypt } from "../dist/call_cipher.js";
import { toContent, toSignal } from "../dist/call_signals.js";
import { CallState } from "../dist/call_state.js";
import { Calls } from "../dist/calls.js";

// Node 18 has no such global.
globalThis.crypto ??= webcrypto;

const vectors = readFileSync(new URL("../../vectors/calls.json", import.meta.url));
const { cases, cipher, valid, invalid } = JSON.parse(vectors);

for (const { name, steps } of cases) {
  test(name, () => {
    const state = new CallState();
    let now = 0;
    for (const [index, { at = now, input, is, effects = [] }] of steps.entries()) {
      now = at;
      assert.deepEqual(state.apply(input, now), effects, `step ${index}`);
      const { id, phase, endReason } = state.call ?? {};
      assert.equal(id ? `${id} ${endReason ?? phase}` : "idle", is, `step ${index}`);
    }
  });
}

test("only well-formed signals are read, and each has its text for other clients", () => {
  const carrier = (signal) => ({ extend: { "timcluster.call": JSON.stringify(signal) } });
  for (const { signal, text, rings = false } of valid) {
    const content = toContent(signal);
    assert.deepEqual([toSignal(content), content.text, "timcluster.ring" in content.extend], [signal, text, rings]);
    assert.equal(toSignal({ ...content, forwarded: true }), undefined);
  }
  for (const signal of invalid) assert.equal(toSignal(carrier(signal)), undefined, JSON.stringify(signal));
});

test("media signals are bound to their call, direction and number", async () => {
  const { privateKey, peerKey, id, number, text, data } = cipher;
  const curve = { name: "ECDH", namedCurve: "P-256" };
  const own = await crypto.subtle.importKey("jwk", privateKey, curve, false, ["deriveBits"]);
  const key = await deriveKey(own, peerKey, id);
  assert.equal(await encrypt(key, true, number, text), data);
  assert.equal(await decrypt(key, true, number, data), text);
  await assert.rejects(decrypt(key, false, number, data));
  await assert.rejects(decrypt(key, true, number + 1, data));
  await assert.rejects(decrypt(await deriveKey(own, peerKey, "other"), true, number, data));
});

test("only an authentic invitation that is fresh by the server's clock rings", async () => {
  const timestamp = Date.now() - 3_600_000;
  const invitation = { ...toContent(valid[0].signal), conversation: { account: "bob" }, from: "bob", timestamp };
  const phaseAfter = async (ageMs, message) => {
    const client = { account: "me", on: () => () => {}, iceServers: async () => ({ serverTime: timestamp + ageMs }) };
    const calls = new Calls({ ...client, isEncrypted: async ({ account }) => account === "secret" });
    await calls.receive(message);
    await new Promise(setImmediate);
    const phase = calls.current?.phase;
    calls.close();
    return phase;
  };
  assert.equal(await phaseAfter(1000, invitation), "ringing");
  assert.equal(await phaseAfter(60_000, invitation), undefined);
  assert.equal(await phaseAfter(1000, { ...invitation, conversation: { account: "secret" } }), undefined);
  assert.equal(await phaseAfter(1000, { ...invitation, encrypted: { retired: true } }), undefined);
  assert.equal(await phaseAfter(1000, { ...invitation, conversation: { account: "bob", room: "r" } }), undefined);
});
