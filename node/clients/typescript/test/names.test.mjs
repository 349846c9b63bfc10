import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { nameMatcher } from "../dist/index.js";

test("a name is matched by the directory's rule", () => {
  const vectors = JSON.parse(readFileSync(new URL("../../vectors/names.json", import.meta.url)));
  for (const [name, found, missed] of vectors) {
    for (const query of found) assert.ok(nameMatcher(query)(name), `"${query}" misses ${name}`);
    for (const query of missed) assert.ok(!nameMatcher(query)(name), `"${query}" finds ${name}`);
  }
});
