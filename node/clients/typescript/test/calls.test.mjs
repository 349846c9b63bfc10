import assert from "node:assert/strict";
import { webcrypto } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { CallCapture } from "../dist/call_capture.js";
import { decrypt, deriveKey, encrypt } from "../dist/call_cipher.js";
import { CallRecovery } from "../dist/call_recovery.js";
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

test("a declined call is marked as read, unless that would cover other news", async () => {
  const conversation = { account: "bob" };
  for (const [news, expected] of [
    [{}, [7]],
    [{ unread: 2 }, []],
    [{ mentions: 1 }, []],
    [{ markedUnread: true }, []],
    [{ preview: { mid: 8 } }, []],
  ]) {
    const marked = [];
    const calls = new Calls({
      account: "me",
      hasBlocked: async () => false,
      conversations: [{ conversation, unread: 1, mentions: 0, preview: { mid: 7 }, ...news }],
      on: () => () => {},
      isEncrypted: async () => false,
      sendApplicationMessage: async () => {},
      markRead: async (_conversation, mid) => marked.push(mid),
    });
    await calls.receive({ ...toContent(valid[0].signal), conversation, from: "bob", mid: 7, timestamp: Date.now() });
    calls.hangUp();
    await new Promise(setImmediate);
    calls.close();
    assert.deepEqual(marked, expected, JSON.stringify(news));
  }
});

test("only an authentic invitation that is fresh by the server's clock rings", async () => {
  const timestamp = Date.now() - 3_600_000;
  const invitation = { ...toContent(valid[0].signal), conversation: { account: "bob" }, from: "bob", timestamp };
  const phaseAfter = async (ageMs, message) => {
    const client = { account: "me", on: () => () => {}, iceServers: async () => ({ serverTime: timestamp + ageMs }) };
    const calls = new Calls({ ...client, hasBlocked: async () => false, isEncrypted: async ({ account }) => account === "secret" });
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

test("a lost microphone gives way to the default one, which stays muted and ends with the call", async () => {
  const [opened, present] = [[], new Set(["headset", "default"])];
  async function getUserMedia({ audio }) {
    const id = audio.deviceId?.exact ?? "default";
    if (!present.has(id)) throw new DOMException("", "OverconstrainedError");
    const track = Object.assign(new EventTarget(), { id, kind: "audio", enabled: true, readyState: "live" });
    track.stop = () => Object.assign(track, { readyState: "ended" });
    opened.push(track);
    const tracks = new Set([track]);
    const all = () => [...tracks];
    return { getTracks: all, getAudioTracks: all, addTrack: (it) => tracks.add(it), removeTrack: (it) => tracks.delete(it) };
  }
  const mediaDevices = { getUserMedia, enumerateDevices: async () => [] };
  Object.defineProperty(globalThis, "navigator", { value: { mediaDevices } });
  const capture = await CallCapture.open({ microphone: "headset" }, false);
  capture.setMuted(true);
  present.delete("headset");
  opened[0].dispatchEvent(new Event("ended"));
  await new Promise(setImmediate);
  assert.deepEqual(capture.stream.getTracks().map(({ id, enabled }) => [id, enabled]), [["default", false]]);
  const reopening = capture.reopen("microphone");
  capture.close();
  await reopening;
  assert.deepEqual(opened.map(({ readyState }) => readyState), ["ended", "ended", "ended"]);
});

test("a restarted caller completes only the open record of its own call", async () => {
  const record = { type: "record", id: "1", video: false, outcome: "completed", seconds: 65 };
  for (const [stored, expected] of [
    [{ outcome: "answered" }, ["Voice call (1:05)"]],
    [{ seconds: 66 }, []],
    [{ outcome: "answered", id: "2" }, []],
  ]) {
    const [texts, edits] = [[], []];
    const store = { get: () => texts.at(-1), set: (text) => texts.push(text) };
    new CallRecovery(store).save({ id: "1", peer: "bob", mid: 7, record });
    const client = { fetchMessage: async () => toContent({ ...record, ...stored }), edit: async (_to, _mid, content) => content };
    await new CallRecovery(store).resume(client, { edited: ({ text }) => edits.push(text) });
    assert.deepEqual([edits, store.get()], [expected, undefined]);
  }
});
