// Bots, stopping their replies, and the room's rule for mentioning everyone.

import { record, test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { addressOf, blankPicture, choose, message, openDetails, press, requestFriend, say, users } from "./steps.ts";

test.use({ clusterOptions: { admin: true } });

test("a bot has a name, a picture and a mark, and a reader stops its reply", async ({ open, cluster, logIn }) => {
  const picture = `data:image/png;base64,${blankPicture(32).toString("base64")}`;
  const response = await fetch(`${cluster.adminUrl}api/v1/bots`, {
    method: "POST",
    headers: { authorization: `Bearer ${cluster.tokens?.admin}`, "content-type": "application/json" },
    body: JSON.stringify({ name: "helper", nickname: "Help desk", picture }),
  });
  expect(response.status).toBe(201);
  const { token } = await response.json();
  const [[alice], bot, impostor] = await Promise.all([users(open, ["alice"]), logIn({ token }), logIn("impostor")]);
  const chat = { account: await addressOf(alice) };

  await impostor.updateProfile({ nickName: "Sales Bot" });
  await impostor.addFriend(chat.account);
  await press(alice, "Accept Sales Bot");
  await choose(alice, "Sales Bot");
  await impostor.send(chat, "Bot");
  await alice.shows(".theirs .text", "Bot");
  await expect(alice.at(".bot, .robot")).toHaveCount(0);
  const callButton = alice.page.getByRole("button", { name: "Call", exact: true });
  await expect(callButton).toBeVisible();

  await requestFriend(alice, bot.account);
  await alice.shows("#peer", "Help desk");
  await bot.addFriend(chat.account);
  await expect(alice.at("#peer-state")).toHaveText("Bot");
  await expect(callButton).toBeHidden();
  await expect(alice.at("#peer-avatar img")).toHaveJSProperty("naturalWidth", 32);
  await expect(alice.at("#conversations").getByRole("img", { name: "Bot", exact: true })).toHaveCount(1);

  const writer = await bot.startMessage(chat);
  await writer.write("## Answer\nIt is");
  await alice.shows("[data-state=growing] h3", "Answer");
  expect(await alice.accessibilityViolations()).toEqual([]);
  await press(alice, "Stop this reply");
  await expect(message(alice, "It is").locator(".meta")).toContainText(/Bot.*incomplete/);
  await expect(alice.at("[data-state=growing], .controls button")).toHaveCount(0);
  expect((await bot.historyPage(chat)).messages).toMatchObject([{ text: "## Answer\nIt is", incomplete: true }]);
});

test("a room restricts mentioning everyone to its leaders", async ({ open, logIn }) => {
  const [[alice], bob] = await Promise.all([users(open, ["alice"]), logIn("bob")]);
  const [room, me] = [await bob.createRoom("the team"), await addressOf(alice)];
  await bob.updateProfile({ nickName: "bob" });
  await bob.configureRoom(room, { mentionEveryone: "leaders" });
  await bob.addMember(room, me);
  await choose(alice, "the team");
  const received = record(bob, "message");
  await alice.at("textarea").fill("@");
  await expect(alice.at("#suggestions bdi")).toHaveText(["bob"]);
  await say(alice, "@everyone and @bob.");
  await alice.shows("#toast", "only the owner and managers can mention everyone");
  await expect.poll(() => received).toMatchObject([{ mentions: [bob.account] }]);

  await bob.updateRoom(room, { managers: [me] });
  await openDetails(alice);
  const rule = alice.page.getByRole("switch", { name: "Only managers can mention everyone" });
  await expect(rule).toBeChecked();
  await press(alice, "Close details");
  await say(alice, "@everyone, as a manager");
  await expect.poll(() => received[1]).toMatchObject({ mentions: "everyone" });
  await openDetails(alice);
  await expect(rule).toBeChecked();
  await rule.click();
  await expect
    .poll(async () => (await bob.roomDetails([room])).get(room)?.mentionEveryone ?? "members")
    .toBe("members");
});
