import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { toContent } from "../dist/call_signals.js";
import { Calls } from "../dist/calls.js";
import { PrivateContacts } from "../dist/private_contacts.js";
import { on, tick } from "./fake_app.mjs";
import { setUp } from "./fake_server.mjs";

/** Returns an online client whose server reports `blocked`, and counts those requests. */
async function logIn(context, blocked) {
  const { client, login } = setUp(context, { sync: true });
  const connected = client.connect();
  const [socket] = await login();
  const server = { ...on(socket), requests: 0 };
  socket.on("sent", () => {
    if (socket.sent.at(-1)[0] !== (41 | 128)) return;
    server.requests++;
    setImmediate(() => {
      socket.push([42], { nodelist: blocked });
      socket.answer();
    });
  });
  socket.answer();
  await connected;
  await server.respond("conversations", { token: "t", conversations: [{ key: "k", room: "r", timestamp: 1 }] });
  /** Resolves once the client has handled all that was pushed. */
  server.settled = async () => {
    const synced = new Promise((resolve) => client.on("synced", resolve));
    socket.push([18], {});
    await synced;
    await tick();
  };
  server.event = (event) => socket.push([98], { event });
  return { client, server };
}

const inRoom = (from, odType, extend) => ({
  ...{ msType: 3, odType, id: odType, mid: 1, timestamp: 2, dataString: "text", extend },
  ...{ fromTid: { node: from }, roomTid: { node: "r" } },
});

/** Makes the next event of this name, and returns it if the application gets it. */
async function received({ client, server }, name, push) {
  let event;
  client.on(name, (value) => (event = value));
  push();
  await server.settled();
  return event;
}

/** Each way in which the client stops another account. A probe resolves to whether that account gets through. */
const STOPPED_BY_CLIENT = {
  async message(it, from) {
    const mention = inRoom(from, 1, { "tim.mentions": "me" });
    const { text, mentions } = await received(it, "message", () => it.server.deliver(mention));
    const [entry] = it.client.conversations;
    assert.deepEqual([text, entry.unread, entry.mentions], ["text", 1, mentions ? 1 : 0]);
    return Boolean(mentions);
  },
  async edited(it, from) {
    const edit = inRoom(from, 20, { "tim.added_mentions": "*" });
    return Boolean((await received(it, "edited", () => it.server.deliver(edit))).addedMentions);
  },
  typing: async (it, account) =>
    Boolean(await received(it, "typing", () => it.server.event({ kind: "typing", room: "r", account }))),
  privateMessage: async (it, account) => (await privateContact(it, account)).events.includes("privateMessage"),
  async privateContacts(it, account) {
    const { contacts } = await privateContact(it, account);
    assert.equal(contacts.all.length, 1);
    return contacts.list.length > 0;
  },
};

/** The server's table of write paths has these, unless they are a part of a shared room's content. */
const DECIDED_BY_SERVER = "transient revoked burned reaction read growing discarded pins profile stream notice presence";
const NOT_FROM_A_USER = "system gap changed keys rewind viewers lagged attendanceEnded conversations waiting synced state error";

async function privateContact({ client }, account) {
  const [events, pending] = [[], [{ contact: "c", message: { id: "m" } }]];
  const results = {
    privateContacts: () => [{ id: "c", account, mailboxes: [] }],
    privateEvents: () => pending.splice(0),
    privateDue: () => [],
  };
  const keys = { exist: async () => false, run: async (operation) => results[operation]() };
  const notify = ([name]) => events.push(name);
  const contacts = await new PrivateContacts(client, keys, class {}, notify, (one) => client.hasBlocked(one)).start();
  return { contacts, events };
}

test("every event has a rule for blocks", () => {
  const source = readFileSync(new URL("../src/model.ts", import.meta.url), "utf8");
  const names = source.match(/^export interface Events \{$.*?^\}$/ms)[0].match(/(?<=^ {2})\w+(?=:)/gm);
  const ruled = [...Object.keys(STOPPED_BY_CLIENT), ...`${DECIDED_BY_SERVER} ${NOT_FROM_A_USER}`.split(" ")];
  assert.deepEqual(names.sort(), ruled.sort());
});

for (const [name, probe] of Object.entries(STOPPED_BY_CLIENT)) {
  test(`a block stops only that account's ${name}, with one request`, async (context) => {
    for (const from of ["mallory", "bob"]) {
      const it = await logIn(context, ["mallory"]);
      assert.deepEqual([await probe(it, from), it.server.requests], [from === "bob", 1], from);
    }
  });
}

test("a block and its end correct the mentions of a room that has not changed", async (context) => {
  const blocked = [];
  const { client, server } = await logIn(context, blocked);
  const room = { key: "k", room: "r", timestamp: 1, preview: { mid: 1 } };
  const mentioned = { ...room, mentions: 1, unseenMentions: [{ mid: 1, readMid: 1 }] };
  let fullSyncs = 0;
  // Like a node, it returns an unchanged room only to a request without a token.
  server.socket.on("sent", () => {
    const frame = server.socket.sent.at(-1);
    if (frame[0] !== (98 | 128)) return;
    const { id, token } = JSON.parse(frame.subarray(1));
    if (!token) fullSyncs++;
    const conversations = token === "u" ? [] : [blocked.length > 0 ? room : mentioned];
    setImmediate(() => server.socket.push([98], { id, token: "u", conversations }));
  });
  const afterChange = async () => {
    const before = server.requests;
    server.event({ kind: "changed", peer: "mallory" });
    await server.settled();
    while (server.requests === before) await once(server.socket, "sent");
    await client.hasBlocked("mallory");
    await client.syncConversations();
    return [client.conversations[0].mentions, fullSyncs];
  };
  await client.syncConversations();
  assert.deepEqual(await afterChange(), [1, 0]);
  blocked.push("mallory");
  assert.deepEqual(await afterChange(), [0, 1]);
  assert.deepEqual(await afterChange(), [0, 1]);
  blocked.pop();
  assert.deepEqual(await afterChange(), [1, 2]);
});

test("a block on any device ends the call, and an earlier invitation does not ring", async (context) => {
  const blocked = [];
  const { client, server } = await logIn(context, blocked);
  const calls = new Calls(client);
  const vectors = JSON.parse(readFileSync(new URL("../../vectors/calls.json", import.meta.url)));
  const invitation = (id) => ({
    ...toContent({ ...vectors.valid[0].signal, id }),
    ...{ conversation: { account: "mallory" }, from: "mallory", timestamp: Date.now() },
  });
  const phaseAfterChange = async () => {
    server.event({ kind: "changed", peer: "mallory" });
    await server.settled();
    await client.hasBlocked("mallory");
    await tick();
    return calls.current.phase;
  };
  await calls.receive(invitation("1"));
  assert.equal(await phaseAfterChange(), "ringing");
  blocked.push("mallory");
  assert.equal(await phaseAfterChange(), "ended");
  await calls.receive(invitation("2"));
  assert.equal(calls.current.id, "1");
});
