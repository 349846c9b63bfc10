// Usage: encrypted_peer.mjs URL WS_PACKAGE ACCOUNT. Befriends the account, sends it an encrypted message and file, and
// prints its response and file.

import { createRequire } from "node:module";
import { register } from "@timcluster/client";
import { Messenger, memoryStorage } from "@timcluster/client/app";

const [url, wsPackage, account] = process.argv.slice(2);
const WebSocket = createRequire(import.meta.url)(wsPackage);

const until = ({ subscribe, getSnapshot }, find) =>
  find(getSnapshot()) ||
  new Promise((resolve) => subscribe(() => find(getSnapshot()) && resolve(find(getSnapshot()))));

const keys = new Map();
const encryption = { load: async (of) => keys.get(of), save: async (of, state) => Boolean(keys.set(of, state)) };
const credentials = { name: "bob", password: "secret" };
await register(url, credentials);
const messenger = await Messenger.open({ url, credentials, WebSocket, encryption, storage: memoryStorage() });
const { client } = messenger;
await client.connect();
await client.encryption.create(await client.encryption.generateRecoveryKey(), "Node.js");
const befriended = until(messenger.conversations, ([first]) => first?.contact === "friend");
await client.addFriend(account);
await befriended;
await client.encryption.enable({ account });

const timeline = messenger.timeline({ account });
const received = until(timeline, ({ items }) => items.find(({ from, attachment }) => from === account && attachment));
await timeline.send({ text: "from the package", file: new Blob(["milk"]) });
const { mid } = await received;
const reply = timeline.getSnapshot().items.find(({ from }) => from === account);
const listed = await until(messenger.conversations, ([{ preview }]) => preview?.mid === mid && preview.encrypted && preview);
const file = Buffer.from(await client.download({ account }, mid));
console.log(`${reply.encrypted ? "encrypted" : "plain"}: ${reply.text}; ${listed.attachment.name}: ${file}`);
await messenger.close();
