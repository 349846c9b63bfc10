// Usage: bare_runtime.mjs URL WS_PACKAGE. Chats without the globals that React Native or mini-programs lack.

import assert from "node:assert/strict";
import { request } from "node:http";
import { createRequire } from "node:module";

const [url, wsPackage] = process.argv.slice(2);
const WebSocket = createRequire(import.meta.url)(wsPackage);

const REMOVED = `AbortController AbortSignal BigInt Blob DOMException File Headers ReadableStream Response TextDecoder
  TextEncoder TransformStream URL URLSearchParams WebAssembly WebSocket XMLHttpRequest atob btoa crypto fetch indexedDB
  navigator performance queueMicrotask structuredClone`;
for (const name of REMOVED.split(/\s+/)) delete globalThis[name];

const { Client, register } = await import("@timcluster/client");
const { indexedDbStorage, Messenger, memoryStorage } = await import("@timcluster/client/app");

/** Like a mini-program's API, it has no streams. */
const fetch = (target, { method, headers, body }) =>
  new Promise((resolve, reject) => {
    const respond = async (response) => {
      const bytes = Uint8Array.from(Buffer.concat(await response.toArray()));
      const get = (name) => response.headers[name.toLowerCase()];
      resolve({ status: response.statusCode, headers: { get }, arrayBuffer: async () => bytes.buffer });
    };
    request(target, { method, headers }, respond).on("error", reject).end(body);
  });

const credentials = { name: "älice", password: "secret" };
await assert.rejects(register(url, credentials), { kind: "unsupported", message: /has no fetch/ });
assert.throws(() => new Client({ url, credentials }), /has no WebSocket/);
assert.throws(() => indexedDbStorage("name"), /has no indexedDB/);
const withKeys = new Client({ url, credentials, WebSocket, device: { id: "d" }, encryption: {} });
await assert.rejects(withKeys.encryption.generateRecoveryKey(), { kind: "unsupported", message: /has no WebAssembly/ });

// React Native has this much of the class.
globalThis.URL = class {
  constructor(path, base = "") {
    this.href = `${base}${path}/`;
  }
};
await register(url, credentials, undefined, { fetch });
delete globalThis.URL;

const messenger = await Messenger.open({ url, credentials, WebSocket, fetch, storage: memoryStorage() });
const { client } = messenger;
await client.connect();
const timeline = messenger.timeline({ room: await client.createRoom("notes") });
const bytes = Uint8Array.from({ length: 1_100_000 }, (_, index) => index % 251);
const contents = [0, 1, 2].map((extra) => ({ text: "\ufeffgrüß 👋", data: bytes.slice(247, 251 + extra) }));
for (const content of contents) await timeline.send(content);
await timeline.send({ file: { bytes, name: `${"ü".repeat(200)}\ud800.bin` } });
await new Promise((resolve) => {
  const isDone = ({ items, isCurrent }) => isCurrent && items.length === 4 && items[3].state !== "sending";
  timeline.subscribe(() => isDone(timeline.getSnapshot()) && resolve());
});
const { items } = timeline.getSnapshot();
assert.deepEqual(items.slice(0, 3).map(({ text, data }) => ({ text, data })), contents);
assert.equal(items[3].error ?? items[3].attachment.name, `${"ü".repeat(125)}.bin`);
assert.deepEqual(await client.download(timeline.conversation, items[3].mid), bytes);
assert.deepEqual(await client.download(timeline.conversation, items[3].mid, { start: 5, end: 9 }), bytes.slice(5, 9));
await messenger.close();
