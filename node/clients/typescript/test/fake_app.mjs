// A messenger on fake sockets.

import { once } from "node:events";
import { Messenger, memoryStorage } from "../dist/app/index.js";
import { fakeServer } from "./fake_server.mjs";

export const BOB = { account: "bob" };
export const wire = (mid) => ({ msType: 2, odType: 1, id: mid, mid, fromTid: { node: "bob" }, dataString: `text ${mid}` });
export const texts = ({ items }) => items.map(({ text }) => text);
export const keys = async (storage, prefix) => (await storage.read(prefix)).map(([key]) => key);
export const tick = () => new Promise(setImmediate);

export const until = ({ subscribe, getSnapshot }, holds) =>
  new Promise((resolve) => {
    const check = () => holds(getSnapshot()) && resolve(getSnapshot());
    subscribe(check);
    check();
  });

/** A storage whose `gate` can delay or fail the writes that add data. */
export function gatedStorage() {
  const { read, write } = memoryStorage();
  const storage = {
    read,
    async write(changes) {
      if (changes.some(([, value]) => value !== undefined)) await storage.gate?.();
      return write(changes);
    },
  };
  return storage;
}
export const full = () => Promise.reject(Object.assign(new Error(), { name: "QuotaExceededError" }));

export async function open(context, storage, options) {
  const { login, ...connection } = fakeServer();
  const messenger = await Messenger.open({ ...connection, storage, ...options });
  context.after(() => messenger.close());
  const [socket] = await login();
  return { messenger, login, timeline: messenger.timeline(BOB), ...on(socket) };
}

export function on(socket) {
  const sent = (command) => socket.sent.filter(([first]) => first === (command | 128)).map((frame) => frame.subarray(1));
  /** Waits for the nth frame of a command that `matches`. */
  const frame = async (command, matches = () => true, index = 0) => {
    const all = () => sent(command).map((body) => JSON.parse(body)).filter(matches);
    while (!all()[index]) await once(socket, "sent");
    return all()[index];
  };
  return {
    socket,
    sent,
    frame,
    deliver: (message) => socket.push([218, 0, 0, 0, 7], message),
    respond: async (op, response, index) =>
      socket.push([98], { ...response, id: (await frame(98, (request) => request.op === op, index)).id }),
  };
}

/** Returns a storage with the messages 1 to 3, and an unsent reply. */
export async function used(context) {
  const storage = gatedStorage();
  const { messenger, socket, timeline, deliver, respond } = await open(context, storage);
  socket.answer();
  const item = { key: "k", peer: "bob", timestamp: 1, preview: wire(1), revision: "a" };
  await respond("conversations", { token: "t", conversations: [item] });
  await until(messenger.conversations, ({ length }) => length === 1);
  for (const mid of [1, 2, 3]) deliver(wire(mid));
  await until(timeline, ({ items }) => items.length === 3);
  await timeline.send({ text: "unsent", replyTo: 3, data: Buffer.of(1, 2) });
  timeline.setDraft("draft");
  await messenger.close();
  return storage;
}

export const own = (fields) => ({ msType: 2, odType: 1, fromTid: { node: "me" }, toTid: { node: "bob" }, ...fields });
export const isOp = (name) => (request) => request.op === name;
export const requests = (sent, op) => sent(98).map((body) => JSON.parse(body)).filter(isOp(op));
