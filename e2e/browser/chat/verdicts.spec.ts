// The page shows what the server has decided about a message, and whether it can reach the server.

import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { test as base, expect } from "../support/fixtures.ts";
import { actOn, friends, hasReceipt, message, reload, say } from "./steps.ts";

function moderate({ content: { dataString = "" } }: { content: { dataString?: string } }) {
  if (dataString.includes("turnip")) return { action: "refuse", reason: "no vegetables" };
  if (!dataString.includes("darn")) return { action: "allow" };
  return { action: "replace", content: { dataString: dataString.replace("darn", "****") } };
}

const test = base.extend({
  // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern.
  clusterOptions: async ({}, use, info) => {
    const hook = createServer(async (request, response) => {
      const { messages } = (await json(request)) as { messages: Parameters<typeof moderate>[0][] };
      response.end(JSON.stringify({ results: messages.map(moderate) }));
    });
    await once(hook.listen(0, "127.0.0.1"), "listening");
    const [url, secret] = [`http://127.0.0.1:${(hook.address() as AddressInfo).port}/`, info.outputPath("hook.secret")];
    await writeFile(secret, "only the two of us know");
    await use({ config: `[send_hook]\nurl = "${url}"\nsecret_file = "${secret}"\ntimeout_millis = 5000\n` });
    hook.close();
  },
});

base("an error with a cause of its own is not described by its context", async () => {
  const page = (name: string) => import(new URL(`../../../node/clients/web/${name}`, import.meta.url).href);
  const [{ describe }, { TimError }] = await Promise.all([
    page("shared/errors.js"),
    page("../typescript/src/index.ts"),
  ]);
  const described = (code: number, text: string, context: string) =>
    describe(new TimError("rejected", text, { code }), context);
  for (const context of ["direct", "friend", "room"]) {
    expect(described(4105, "TIM-P129 refused: why", context)).toBe("Refused: why (4105 TIM-P129)");
  }
  const table = await readFile(new URL("../../../node/service/src/error/reasons.rs", import.meta.url), "utf8");
  const rules = [...table.matchAll(/(?:rule|object)\(\s*"\w+",\s*"((?:[^"\\]|\\.)+)",\s*"((?:[^"\\]|\\.)+)"/gs)];
  expect(rules.length).toBeGreaterThan(30);
  for (const [, cause, remedy] of rules) {
    expect(described(4105, `TIM-P109 ${cause}: ${remedy}`, "room")).not.toMatch(/command|rtype|\w_\w|accounts\./);
  }
  expect(described(4104, "TIM-P104 room: not valid; use n from the response to command 41 with rtype 8", "room")).toBe(
    "Room: not valid (4104 TIM-P104)",
  );
  expect(described(4105, "TIM-P109 not friends", "direct")).toMatch(/^Only friends/);
  expect(described(4105, "TIM-P106 blocked", "login")).toMatch(/^The name or password/);
  expect(described(5104, "TIM-P103 too fast", "direct")).toMatch(/^The server is busy/);
});

test("the page shows a hook's replacement and refusal, and a lost network at once", async ({ open }) => {
  const [alice] = await friends(open);
  await say(alice, "darn it");
  await alice.shows(".text", "**** it");
  await say(alice, "a turnip");
  const note = message(alice, "a turnip").locator(".note");
  await expect(note).toContainText("no vegetables");
  await reload(alice);
  await expect(note).toContainText("no vegetables");
  await expect(alice.at(".text")).toHaveText(["**** it", "a turnip"]);

  // A refused edit is undone, and its text is kept.
  await actOn(alice, "**** it", "Edit");
  await say(alice, "two turnips");
  await expect(alice.at("[data-state=failed]").filter({ hasText: "two turnips" })).toContainText(
    /Edit message.*no vegetables/,
  );
  await expect(alice.at("[data-state=sent] .text")).toHaveText(["**** it"]);
  await alice.saveScreenshot("refused");

  // No timer may be needed, so the banner is read in the event's own task.
  const banner = () => document.querySelector("#connection")?.textContent;
  await alice.page.evaluate(`addEventListener("offline", () => { window.banner = (${banner})(); })`);
  alice.expectedProblems.push(/net::ERR_INTERNET_DISCONNECTED/);
  await alice.page.context().setOffline(true);
  await expect.poll(() => alice.page.evaluate("window.banner")).toBe("Reconnecting…");
  await actOn(alice, "**** it", "Edit");
  await say(alice, "never mind");
  await hasReceipt(alice, "never mind", "Waiting to send");
  await actOn(alice, "never mind", "Delete", "Delete");
  await alice.shows(".text", "Deleting…");
  await alice.page.context().setOffline(false);
  await alice.shows("#connection", "Online");
  await expect(alice.at("[data-state=erased], [data-state=sent]")).toHaveCount(0);
});
