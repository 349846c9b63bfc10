// A messenger whose fake server has many conversations, and whose storage counts the bytes written.

import { Messenger, memoryStorage } from "../dist/app/index.js";
import { tick, wire } from "./fake_app.mjs";
import { fakeServer } from "./fake_server.mjs";

export const peer = (index) => ({ account: `peer${index}` });

export function countingStorage(inner = memoryStorage()) {
  const storage = {
    bytes: 0,
    read: inner.read,
    write(changes) {
      for (const [key, value = ""] of changes) storage.bytes += key.length + value.length;
      return inner.write(changes);
    },
  };
  return storage;
}

/** The server's list. Unless its token is short, that grows with each entry that it returns. */
export class FakeList {
  /** The changed entries, oldest first. A token, or its length, is a position in it. */
  #log = [];
  #mids = new Map();
  #hasShortToken;

  constructor(size, hasShortToken = false) {
    this.#hasShortToken = hasShortToken;
    for (let index = 0; index < size; index++) this.addMessage(index);
  }

  addMessage(index) {
    const { account } = peer(index);
    const mid = (this.#mids.get(index) ?? 0) + 1;
    const timestamp = 1e15 + this.#log.length * 1e6;
    const preview = { ...wire(mid), fromTid: { node: account }, timestamp };
    this.#mids.set(index, mid);
    this.#log.push({ key: `k${index}`, peer: account, contact: "friend", timestamp, preview, unread: mid, revision: "a" });
    return preview;
  }

  page({ token = "", limit }) {
    const start = this.#hasShortToken ? Number(token) : token.length / 14;
    const conversations = this.#log.slice(start, start + limit);
    const suffix = conversations.map(({ key }) => key.padEnd(14, ".")).join("");
    const more = start + limit < this.#log.length;
    if (this.#hasShortToken) return { conversations, more, token: `${start + conversations.length}` };
    return { conversations, more, ...(token ? { tokenSuffix: suffix } : { token: suffix }) };
  }
}

/** Resolves after the first sync. The server responds to the requests of command 98 only. */
export async function openLarge(list, storage, options) {
  const { login, ...connection } = fakeServer();
  const messenger = await Messenger.open({ ...connection, storage, ...options });
  const [socket] = await login();
  const requests = [];
  let token;
  socket.on("sent", () => {
    const frame = socket.sent.pop();
    if (frame[0] !== (98 | 128)) return;
    const request = JSON.parse(frame.subarray(1));
    let response = {};
    if (request.op === "conversations") {
      requests.push(request.token);
      const held = request.token === "~handle" ? token : request.token;
      response = { ...list.page({ ...request, token: held }), tokenHandle: "~handle" };
      token = response.token ?? held + response.tokenSuffix;
    }
    setImmediate(() => socket.push([98], { ...response, id: request.id }));
  });
  // As a screen does, it reads the list after each change.
  messenger.conversations.subscribe(messenger.conversations.getSnapshot);
  socket.answer();
  while (!messenger.status.getSnapshot().isSynced) await tick();
  await messenger.client.syncConversations();
  await tick();
  const deliver = async (index) => {
    socket.push([218, 0, 0, 0, 7], list.addMessage(index));
    await tick();
  };
  /** Delivers a message, and syncs the list. */
  const receive = async (index) => {
    await deliver(index);
    await messenger.client.syncConversations();
    await tick();
  };
  return { messenger, socket, requests, deliver, receive };
}
