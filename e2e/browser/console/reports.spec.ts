import { readFile } from "node:fs/promises";
import { actOn, blankPicture, choose, LOGIN, logIn as logInByForm, pick, press, receives } from "../chat/steps.ts";
import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { act, checkAppearance, go, openConsole } from "./steps.ts";

const config = "[accounts.deletion]\nsettle_seconds = 1\n[sessions]\nper_account_max = 10";
test.use({ clusterOptions: { admin: true, attachments: true, config } });

test("a moderator sees what was reported, whatever its author does next", async ({ open, cluster, logIn, request }) => {
  const [alice, carol] = [await logIn("alice"), await logIn("carol")];
  const bob = await logIn("bob", undefined, { extensions: true });
  for (const [nickName, client] of Object.entries({ Alice: alice, Bob: bob, Carol: carol })) {
    await client.updateProfile({ nickName });
  }
  const room = { room: await alice.createRoom("General", { open: true }) };
  for (const client of [bob, carol]) await client.joinRoom(room.room);
  await alice.send(room, { text: "welcome" });
  const picture = blankPicture(96);
  const attachment = await bob.upload(room, picture, { name: "offer.png", mediaType: "image/png" });
  const { mid } = await bob.send(room, { text: "look at this", attachment });
  for (const client of [alice, carol]) await client.report(room, { reason: "spam", mid });
  await bob.revoke(room, mid);
  await bob.send(room, { text: "buy now" });

  const rude = await bob.send(room, { text: "rude words" });
  const chat = await open(LOGIN);
  await logInByForm(chat, "carol");
  await choose(chat, "General");
  await actOn(chat, "rude words", "Report");
  await chat.page.getByLabel("Reason").selectOption("harassment");
  await bob.edit(room, rude.mid, { text: "kind words" });
  await receives(chat, "kind words");
  await pick(chat, "Send report");
  await chat.shows("#toast", "Your report was sent.");

  const tab = await openConsole(open, cluster);
  tab.expectedProblems.push(/status of 404/);
  await tab.enter("#token", cluster.tokens?.operate ?? "");
  await tab.shows("nav a", "Reports 3");
  await tab.shows("#open-reports", "3 reports are open");
  await tab.saveScreenshot("overview");
  await go(tab, "Reports");
  await expect(tab.at("#page h2")).toHaveText(["Reports", "Reported message: spam", "Reported message: harassment"]);
  await expect(tab.at("#page .badge")).toHaveText(["2 reports", "Message deleted", "Unverified"]);
  await expect(tab.at("blockquote")).toHaveText(["look at this", "kind words", "rude words"]);
  await press(tab, "Show picture");
  await expect(tab.at("img.picture")).toHaveJSProperty("naturalWidth", 96);
  await checkAppearance(tab, "evidence");

  await tab.page.getByRole("button", { name: "Ban account" }).first().click();
  await tab.at("dialog [name=erase]").selectOption("3600");
  await tab.saveScreenshot("ban");
  await pick(tab, "Ban account");
  await expect(tab.at("#page .badge:text('Banned')")).toHaveCount(2);
  await expect(tab.page.getByRole("button", { name: /Ban account|Delete message/ })).toHaveCount(0);
  await expect(chat.at(".theirs .text")).toHaveText(["welcome"]);
  await tab.page.getByRole("link", { name: "Bob" }).first().click();
  await expect(tab.at("#page h2")).toContainText(["Bob", "Reports", "spam", "harassment"]);
  await tab.saveScreenshot("account", { fullPage: true });

  const [api, headers] = [`${cluster.adminUrl}api/v1`, { authorization: `Bearer ${cluster.tokens?.admin}` }];
  await request.delete(`${api}/accounts/${bob.account}`, { headers });
  await expect
    .poll(async () => (await (await request.get(`${api}/deletions`, { headers })).json()).deletions)
    .toEqual([]);
  await go(tab, "Reports");
  await expect(tab.at("#page section:has(.badge:text('Account deleted'))")).toHaveText([/Bob/, /Bob/]);
  const [download] = await Promise.all([tab.page.waitForEvent("download"), press(tab, "Download")]);
  expect([download.suggestedFilename(), await readFile(await download.path())]).toEqual(["offer.png", picture]);
  await act(tab, "Resolve");
  await tab.shows("nav a", "Reports 1");
});

test("a user is asked to replace the password from the console", async ({ open, cluster, logIn }) => {
  const dave = await logIn("dave");
  await dave.updateProfile({ nickName: "Dave" });
  const tab = await openConsole(open, cluster, `console#accounts?id=${dave.account}`);
  await tab.enter("#token", cluster.tokens?.admin ?? "");
  await press(tab, "Set password");
  const field = tab.at("dialog [name=password]");
  const password = await field.inputValue();
  await tab.saveScreenshot("password");
  await field.fill("1");
  await expect(tab.at("dialog input:invalid")).toHaveCount(1);
  await field.fill(password);
  await pick(tab, "Set password");
  await expect(tab.at("dialog")).toHaveCount(0);

  const chat = await open(LOGIN);
  await chat.at("#name").fill("dave");
  await chat.enter("#password", password);
  await chat.page.getByLabel("Current password").fill(password);
  await chat.page.getByLabel("New password").fill("only mine");
  await pick(chat, "Change");
  await expect(chat.at("dialog[open]")).toHaveCount(0);
  expect(await (await logIn({ name: "dave", password: "only mine" })).hasTemporaryPassword()).toBe(false);
});
