import assert from "node:assert/strict";
import { test } from "node:test";
import { toSummary } from "../dist/extension.js";

test("a saved list's markers are read from its previews, unless the item has its own", () => {
  const preview = { extend: { "tim.revision": "a", "tim.expired_mid": "4" } };
  const markers = (fields) => {
    const { revision, expiredMid } = toSummary({ timestamp: 0, preview, ...fields }, "me");
    return [revision, expiredMid];
  };
  assert.deepEqual(markers({}), ["a", 4]);
  assert.deepEqual(markers({ revision: "b", expiredMid: 5 }), ["b", 5]);
});
