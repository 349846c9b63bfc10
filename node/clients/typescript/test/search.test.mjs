import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { searchPage, startSearch } from "../dist/search.js";

/** The messages 900 to 1 take turns between the server and two encrypted rooms. Every seventh matches. */
const ALL = Array.from({ length: 900 }, (_, index) => 900 - index).map((mid) => ({
  mid,
  timestamp: mid,
  text: mid % 7 === 0 ? "ΟΔΟΣΑ" : undefined,
}));

test("sources are merged newest first, within the budget and despite failures", async () => {
  for (const limit of [1, 7, 1000]) {
    let requests = 0;
    const history = async ({ room }, before = Infinity) => {
      if (++requests % 23 === 0) throw new Error("offline");
      const older = ALL.filter(({ mid }) => mid % 3 === room && mid < before);
      return { messages: older.slice(0, 20), more: older.length > 20 };
    };
    const server = async (token) => {
      const { messages, more } = await history({ room: 0 }, token);
      return { messages: messages.filter(({ text }) => text), more, token: messages.at(-1).mid };
    };
    const found = [];
    let cursor = startSearch([{}, ...[1, 2].map((room) => ({ conversation: { room }, timestamp: 897 + room }))]);
    while (cursor) {
      const before = requests;
      const page = await searchPage({ server, history }, "οδος", cursor, limit).catch(() => ({ messages: [], cursor }));
      assert.ok(page.messages.length <= limit && requests - before <= 10);
      found.push(...page.messages);
      cursor = page.cursor;
    }
    assert.deepEqual(found, ALL.filter(({ text }) => text));
  }
});

test("an encrypted conversation is searched by the server's rule", async () => {
  const vectors = JSON.parse(readFileSync(new URL("../../vectors/search.json", import.meta.url)));
  for (const [query, text, name, isFound] of vectors) {
    const history = async () => ({ messages: [{ mid: 1, timestamp: 1, text, attachment: name ? { name } : undefined }] });
    const { messages } = await searchPage({ history }, query, startSearch([{ conversation: { room: "r" } }]), 10);
    assert.equal(messages.length > 0, isFound, query);
  }
});
