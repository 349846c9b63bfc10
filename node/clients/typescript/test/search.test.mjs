import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { memoryStorage } from "../dist/app/index.js";
import { LocalSearch } from "../dist/app/local_search.js";
import { chatId, Key, Store } from "../dist/app/store.js";
import { matcher, searchPage, startSearch } from "../dist/search.js";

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

test("the local search equals a scan after random changes, restarts and damage", async () => {
  const PIECES = ["tea", "Café", "ß", "你好", "𝐓", "n", " ", "\n", '"', "\\", "{", ",", ',"text":"tea"', '"timestamp":9,'];
  let seed = 1;
  const random = (count) => {
    seed = (seed * 48271) % 2147483647;
    return seed % count;
  };
  const phrase = (piecesMax) => Array.from({ length: 1 + random(piecesMax) }, () => PIECES[random(PIECES.length)]).join("");
  const generate = (mid) => {
    const fields = [["mid", mid]];
    const insert = (...field) => fields.splice(random(fields.length + 1), 0, field);
    insert("timestamp", random(20));
    if (random(6)) insert("text", phrase(3));
    if (!random(4)) insert("attachment", { name: phrase(2) });
    if (!random(3)) insert("extend", { timestamp: "99", text: phrase(2), [phrase(1)]: "" });
    return { ...Object.fromEntries(fields), reactions: random(3) ? [] : [{ timestamp: 99, text: phrase(2) }] };
  };
  const [storage, model] = [memoryStorage(), new Map()];
  const store = new Store(storage, assert.ifError);
  const search = new LocalSearch(store);
  for (let step = 0; step < 2000; step++) {
    const mid = 1 + random(60);
    const conversation = { room: `r/${mid % 3}` };
    const [key, message] = [Key.messages(chatId(conversation)) + mid, random(5) ? generate(mid) : undefined];
    store.set(key, message);
    model.set(key, message && { ...message, conversation });
    if (message && !random(10)) {
      await store.flush();
      await storage.write([[key, `00000000${JSON.stringify(message)}`]]);
      model.delete(key);
      search.unload();
    }
    const [query, offset, limit, only] = [phrase(2), random(3), 1 + random(6), random(3) ? undefined : conversation];
    const expected = [...model.values()]
      .filter((each) => each && (!only || each.conversation.room === only.room) && matcher(query)(each))
      .sort((one, other) => other.timestamp - one.timestamp || other.mid - one.mid);
    const found = await search.find(query, { conversation: only, offset, limit });
    assert.deepEqual(found, expected.slice(offset, offset + limit), `step ${step}`);
  }
});
