// Runs the vectors that the Rust app layer also runs.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { TimelineState } from "../dist/timeline_state.js";

const vectors = readFileSync(new URL("../../vectors/timeline.json", import.meta.url), "utf8");
const { cases } = JSON.parse(vectors, (key, value) =>
  ["mid", "replyTo", "before", "after"].includes(key) ? Number(value) : value,
);

const stamped = ({ timestamp = "0", ...rest }) => ({ ...rest, timestamp: timestamp / 1e6, timestampNs: timestamp });
const message = ({ hidden, editedAt, reactions = [], ...rest }) => ({
  ...stamped(rest),
  odType: hidden ? 31 : 1,
  editedAtNs: editedAt,
  reactions: reactions.map(stamped),
});
const unsent = (timeline, id) => timeline.items.filter((item) => item.id === id && !item.mid && item.state !== "growing");

const INPUTS = {
  message: (timeline, fields) => timeline.add(message(fields)),
  edit: (timeline, fields) => timeline.edit(stamped(fields)),
  reaction: (timeline, fields) => timeline.react(stamped(fields)),
  erase: (timeline, { mid }) => timeline.erase(mid),
  request: (timeline) => timeline.beginPage(),
  page: (timeline, page) => timeline.endPage({ ...page, messages: page.messages.map(message) }),
  stale: (timeline, { after }) => timeline.stale(after),
  floor: (timeline, { mid }) => timeline.clearUpTo(mid),
  reset: (timeline) => timeline.reset(),
  rewind: (timeline) => timeline.rewound(),
  queue: (timeline, fields) => timeline.queue(fields),
  fail: (timeline, { id }) => unsent(timeline, id).map((item) => timeline.fail(item, "")),
  cancel: (timeline, { id }) => unsent(timeline, id).map((item) => timeline.discard(item)),
  grow: (timeline, { from, id, text }) => timeline.grow(from, id, text),
  discard: (timeline, { from, id }) => timeline.stopGrowing(from, id),
};

function shown({ state, from, id, mid, text, replyTo, editedAtNs, reactions }) {
  const texts = [...reactions].flatMap(([account, { text }]) => (text ? [[account, text]] : []));
  const fields = { state, from, id, mid, text, replyTo, editedAt: editedAtNs };
  const all = { ...fields, reactions: texts.length > 0 && Object.fromEntries(texts) };
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value));
}

for (const { name, steps } of cases) {
  test(name, () => {
    const timeline = new TimelineState();
    for (const { input, items, gaps, ...fields } of steps) {
      if (input) INPUTS[input](timeline, fields);
      else assert.deepEqual(timeline.items.map(shown), items);
      const ranges = gaps?.map(([low, high]) => [Number(low), Number(high ?? Infinity)]);
      if (ranges) assert.deepEqual(timeline.gaps, ranges);
    }
  });
}

test("a reaction of an unlisted account outdates the counts, and the others apply at once", () => {
  const timeline = new TimelineState();
  const counted = message({ mid: 5, id: "1", from: "a", reactions: [{ account: "first", text: "+" }] });
  timeline.add({ ...counted, moreReactions: [{ text: "+", count: 40 }] });
  const react = (account) => timeline.react(stamped({ mid: 5, account, text: "!", timestamp: "1" }), account === "me");
  react("first");
  react("me");
  assert.deepEqual([...timeline.outdatedCounts], []);
  react("other");
  assert.deepEqual([...timeline.outdatedCounts], [5]);
  assert.deepEqual(shown(timeline.find(5)).reactions, { first: "!", me: "!" });
  timeline.erase(5);
  assert.equal(timeline.find(5).moreReactions, undefined);
});

test("an edit ends the mark of a forwarded message", () => {
  const timeline = new TimelineState();
  timeline.add(message({ mid: 1, id: "1", from: "bob", text: "theirs", forwarded: true }));
  assert.equal(timeline.find(1).forwarded, true);
  timeline.edit(stamped({ mid: 1, from: "bob", text: "mine", timestamp: "1000000" }));
  assert.deepEqual([timeline.find(1).text, timeline.find(1).forwarded], ["mine", undefined]);
});
