// Usage: address.mjs URL NAME DOMAIN ADDRESS DEVICE. A device of an address that keeps its data in the current directory.
// It reads one call of node/tests/scenarios/model/hosts/device.rs per line, and prints one `{result}` or `{error}`.

import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { Client, type Conversation, type DeviceStore } from "../typescript/src/index.ts";

const [url = "", name = "", domain = "", address = "", id = ""] = process.argv.slice(2);
const WebSocket = createRequire(import.meta.url)("ws");

const file = (key: string) => key.replace(address, "device");
const encryption: DeviceStore = {
  load: async (key) => (existsSync(file(key)) ? readFileSync(file(key)) : undefined),
  async save(key, state) {
    if (state) writeFileSync("new", state);
    if (state) renameSync("new", file(key));
    else rmSync(file(key), { force: true });
    return true;
  },
};

async function token(): Promise<string> {
  const owner = new Client({
    url,
    WebSocket,
    encryption,
    device: { id },
    credentials: { name, password: "secret", domain },
  });
  owner.on("state", ({ state }) => state === "reconnecting" && owner.close());
  try {
    await owner.connect();
    return await owner.network.token();
  } finally {
    owner.close();
  }
}

class Device extends Client {
  /** A device that knows its address can start at the standby. */
  override start = super.start;
}

const client = new Device({ url, WebSocket, encryption, device: { id }, credentials: { token } });
const delivered: string[] = [];
client.on("message", ({ text, unreadable }) => delivered.push(text ?? `(${unreadable?.reason})`));
client.start(address);
await client.connect();

async function history(chat: Conversation) {
  const { messages } = await client.historyPage(chat, { limit: 100 });
  return messages.map(({ mid, text, reactions }) => ({
    mid,
    text: text ?? null,
    reactions: reactions.map((reaction) => reaction.text),
  }));
}

// biome-ignore lint/suspicious/noExplicitAny: the Rust side declares the arguments.
const calls: Record<string, (...values: any[]) => unknown> = {
  setUp: (key) => client.encryption.setUpAddress(key, id),
  knowsStandby: (standby) => JSON.parse(readFileSync("device", "utf8")).standby?.url === standby,
  isAtHome: () => client.state === "online" && client.url === url,
  waiting: () => client.network.waiting.length,
  delivered: () => delivered,
  addFriend: (invitation) => client.addFriend(invitation),
  block: (account) => client.block(account),
  createRoom: (topic) => client.createRoom(topic),
  addMember: (room, account) => client.addMember(room, account),
  removeMember: (room, account) => client.removeMember(room, account),
  rename: (room, topic) => client.updateRoom(room, { topic }),
  setName: (nickName) => client.updateProfile({ nickName }),
  mute: (chat, muted) => client.setPreferences(chat, { muted }),
  read: (chat, mid) => client.markRead(chat, mid),
  send: (chat, text, messageId) => client.send(chat, text, { id: messageId }).then(() => {}),
  edit: (chat, mid, text) => client.edit(chat, mid, text).then(() => {}),
  react: (chat, mid, text) => client.react(chat, mid, text).then(() => {}),
  revoke: (chat, mid) => client.revoke(chat, mid),
  history,
  friends: () => client.friends(),
  blocked: () => client.blocked(),
  members: (room) => client.members(room),
  topic: async (room) => (await client.roomDetails([room])).get(room)?.topic,
  name: async (account) => (await client.profiles([account])).get(account)?.nickName,
  async listed(room) {
    const found = (await client.allConversations()).find(({ conversation }) => conversation.room === room);
    return { muted: found?.muted ?? false, readMid: found?.readMid ?? 0 };
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [verb, ...values] = JSON.parse(line);
  try {
    console.log(JSON.stringify({ result: await calls[verb]?.(...values) }));
  } catch (error) {
    console.log(JSON.stringify({ error: String(error) }));
  }
}
process.exit();
