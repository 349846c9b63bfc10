import { readFile } from "node:fs/promises";
import { pick, press } from "../chat/steps.ts";
import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { act, fact, go, openConsole } from "./steps.ts";

test.use({ clusterOptions: { admin: true } });

test("accounts and rooms are sorted and found by their shown names", async ({ open, cluster, logIn, request }) => {
  const shown = { u1: "Carol <b>Núñez</b>", carol: "Zed", u3: "ann", u4: "Caroline" };
  const [carol, , ann] = await Promise.all(
    Object.entries(shown).map(async ([name, nickName]) => {
      const client = await logIn(name);
      await client.updateProfile({ nickName });
      return client;
    }),
  );
  const room = await ann.createRoom("General news");
  await ann.createRoom("Board");
  const headers = { authorization: `Bearer ${cluster.tokens?.read}` };
  await expect
    .poll(async () => (await request.get(`${cluster.adminUrl}api/v1/bots?search=a`, { headers })).ok())
    .toBe(true);

  const tab = await openConsole(open, cluster, "console#accounts");
  tab.expectedProblems.push(/status of 40[04]/);
  await tab.enter("#token", cluster.tokens?.admin ?? "");
  const rows = tab.at("#page tbody a");
  await expect(rows).toHaveText(["ann", shown.u1, "Caroline", "Zed"]);
  await tab.enter("#page [name=name]", "carol");
  await expect(rows).toHaveText([shown.u1, "Caroline"]);
  await tab.shows("#page", /This is the login name of\s*Zed/);
  await tab.saveScreenshot("found");
  expect(tab.page.url()).not.toContain("carol");
  await tab.enter("#page [name=name]", "");
  await expect(rows).toHaveCount(4);

  await tab.click("nav a", "Rooms");
  await expect(rows).toHaveText(["Board", "General news"]);
  await tab.enter("#page [name=name]", "new");
  await expect(rows).toHaveText(["General news"]);
  await rows.click();
  await press(tab, "Add member");
  await tab.enter("dialog [name=name]", "carol");
  await expect(tab.at("fieldset label")).toHaveText([/^Login name of.*Zed/, /Núñez/, /Caroline/]);
  await tab.at("fieldset input").last().check();
  await tab.review("choice");
  // Another text discards the choice.
  await tab.enter("dialog [name=name]", "nunez");
  await expect(tab.at("fieldset label")).toHaveText([/Núñez/]);
  await tab.at("fieldset input").check();
  await pick(tab, "Add member");
  await expect(fact(tab, "Members")).toHaveText("2");
  expect(await ann.members(room)).toContain(carol.account);

  const name = "<i>ticket 7";
  const url = `${cluster.adminUrl}api/v1/rooms/name:${encodeURIComponent(name)}`;
  const admin = { authorization: `Bearer ${cluster.tokens?.admin}` };
  const people = { members: [ann.account, carol.account], moderators: [ann.account] };
  const data = { topic: "Refund", ...people, announcement: true, slowModeSeconds: 30, archived: true, revision: 7 };
  // A new cluster refuses these fields until it has raised its feature level.
  await expect.poll(async () => (await request.put(url, { headers: admin, data })).ok()).toBe(true);
  const declared = (await (await request.get(url, { headers })).json()).room;
  await go(tab, "Rooms");
  await tab.enter("#page [name=name]", name);
  await expect(tab.at("#page h2")).toHaveText(["Refund", "Moderators", "Members", "Muted", "Banned from the room"]);
  const facts = { "Room ID": declared, "Declared name": name, "Slow mode": "30 s", Archived: "Yes", Revision: "7" };
  for (const [term, value] of Object.entries(facts)) await expect(fact(tab, term).first()).toHaveText(value);
  await tab.shows("#page", "Only moderators can send");
  await tab.shows("#page", "Your backend declares this room");
  await expect(tab.page.getByRole("button", { name: "Remove", exact: true })).toHaveCount(2);

  const posted = await request.post(`${url}/messages`, { headers: admin, data: { id: 1, text: "Refund issued" } });
  await ann.report({ room: declared }, { reason: "spam", mid: (await posted.json()).message.number });
  await tab.click("nav a", "Reports");
  await expect(fact(tab, "Author").first()).toHaveText("The backend");
  await expect(tab.at("#page .badge")).toHaveCount(0);

  await tab.page.getByRole("link", { name: "ann", exact: true }).click();
  const [download] = await Promise.all([tab.page.waitForEvent("download"), act(tab, "Export data")]);
  const lines = (await readFile(await download.path(), "utf8")).trimEnd().split("\n");
  const records = lines.map((line) => JSON.parse(line));
  expect(records[0]).toMatchObject({ format: "tim-account-export", account: ann.account });
  expect(records.at(-1).type).toBe("end");
});
