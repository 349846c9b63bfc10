// The chat page's bundle omits the SDK's unused methods.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { withoutUnusedMethods } from "../../unused_methods.mjs";

const SDK = "export class Client { start() { this.sendText(); } sendText() { return 1; } never() { this.start(); } }";

/** Returns the methods that stay beside this code of the page. */
function kept(context, code) {
  const directory = mkdtempSync(join(tmpdir(), "methods-"));
  context.after(() => rmSync(directory, { recursive: true }));
  const [sdk, page] = ["sdk.ts", "page.js"].map((name) => join(directory, name));
  writeFileSync(sdk, SDK);
  writeFileSync(page, code);
  const pruned = withoutUnusedMethods([sdk, page], (file) => file === sdk).get(sdk);
  return pruned.match(/(?<=^ {2})\w+(?=\()/gm) ?? [];
}

test("a method stays however the page or a used method names it", (context) => {
  assert.deepEqual(kept(context, ""), []);
  assert.deepEqual(kept(context, "client.start()"), ["start", "sendText"]);
  for (const code of [
    "client?.sendText",
    "call('sendText')",
    "call(`sendText`)",
    "const { other, sendText: send } = client",
    "const {\n // A comment.\n sendText,\n} = client",
    `call(\`send\${kind}\`)`,
    `call(\`\${verb}Text\`)`,
    "call('send' + kind)",
    "call(verb + 'Text')",
  ]) {
    assert.deepEqual(kept(context, code), ["sendText"], code);
  }
});

test("code that could list methods fails the bundling", (context) => {
  assert.throws(() => kept(context, "Object.getOwnPropertyNames(Client.prototype)"), /page\.js lists properties/);
});
