import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Accuracy, afterMessage, ConversationList } from "../dist/conversation_list.js";

const { cases } = JSON.parse(readFileSync(new URL("../../vectors/reads.json", import.meta.url)));
const conversation = { room: "r" };

for (const { name, synced, received, read, unread } of cases) {
  test(`read vector: ${name}`, () => {
    const list = new ConversationList();
    const { end, ...counts } = synced;
    list.apply({ conversations: [{ key: "k", ...conversation, timestamp: 1, preview: { mid: end }, ...counts }] });
    for (const mid of received) list.predict(conversation, afterMessage({ mid, from: "bob", timestamp: 1 }, "me"));
    const isExact = list.predict(conversation, { readMid: read }) === Accuracy.Exact;
    assert.equal(isExact ? list.get(conversation).unread : null, unread);
  });
}
