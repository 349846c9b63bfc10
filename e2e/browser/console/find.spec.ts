import { pick, press } from "../chat/steps.ts";
import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { fact, openConsole } from "./steps.ts";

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
});
