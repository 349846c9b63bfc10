import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { toNotification, toSummary } from "../dist/extension.js";
import { setUp } from "./fake_server.mjs";

const VECTORS = JSON.parse(readFileSync(new URL("../../vectors/older_forms.json", import.meta.url)));

const CHECKS = {
  iceServers: async (client) => assert.deepEqual(await client.iceServers(), VECTORS[0].current.ice),
  invitations: async (client) =>
    assert.deepEqual(await client.invitations("r"), [{ account: "bob", invitedBy: "alice", timestamp: 7 }]),
  previewLink: async (client) =>
    assert.deepEqual(await client.previewLink("t"), { room: "r", name: "Tea", members: 3, inviter: "alice" }),
  conversations: async (client) => {
    const [{ revision, expiredMid }] = (await client.conversationPage()).conversations;
    assert.deepEqual([revision, expiredMid], ["a", 4]);
  },
  rewind: (_, response) => assert.deepEqual(toNotification(response), ["rewind", { epoch: 9 }]),
};

for (const { op = "rewind", ...forms } of VECTORS) {
  for (const [form, response] of Object.entries(forms)) {
    test(`${op} is read from its ${form} form`, async (context) => {
      const { client } = setUp(context);
      client.request = async () => response;
      await CHECKS[op](client, response);
    });
  }
}

test("the mention rule is sent in both forms", async (context) => {
  const { client } = setUp(context);
  const request = context.mock.method(client, "request", async () => ({}));
  await client.configureRoom("r", { mentionEveryone: "leaders" });
  const [, { mentionEveryone, extend }] = request.mock.calls[0].arguments;
  assert.deepEqual([mentionEveryone, extend], ["leaders", { "tim.mention_everyone": "leaders" }]);
});

test("expiry is reported without a revision", () => {
  assert.equal(toSummary({ timestamp: 0, preview: { extend: { "tim.expired_mid": "4" } } }, "me").expiredMid, 4);
});
