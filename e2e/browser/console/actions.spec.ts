import { createHash } from "node:crypto";
import { pick, press } from "../chat/steps.ts";
import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { act, checkAppearance, fact, go, openConsole, settled } from "./steps.ts";

const MARKUP = `<img src=x onerror="alert(1)">`;
const SHOP_TOKEN = "the-token-of-the-tenant-shop";
const config = `[[admin.tokens]]
name = "shop-admin"
role = "admin"
tenant = "shop"
sha256 = "${createHash("sha256").update(SHOP_TOKEN).digest("hex")}"
[tenants]
enabled = true
[accounts]
allow_non_friend_messages = true
[[accounts.providers]]
id = "staff"
issuer = "https://id.example.org"
client_id = "chat"
redirect_url = "https://chat.example.org/chat"`;

test.use({ clusterOptions: { admin: true, config } });

// A page loads only once, and a new cluster serves lists and reports a moment after it is ready.
test.beforeEach(async ({ cluster, request }) => {
  const headers = { authorization: `Bearer ${cluster.tokens?.read}` };
  await expect.poll(async () => (await request.get(`${cluster.adminUrl}api/v1/bots`, { headers })).status()).toBe(200);
});

async function dismiss(tab: Tab): Promise<void> {
  await pick(tab, "Done");
  // The dialog's close event reloads the page, which would remove a dialog that opens before it.
  await expect(tab.at("dialog")).toHaveCount(0);
  await settled(tab);
}

async function takeSecret(tab: Tab): Promise<string> {
  const secret = await tab.at("dialog input[readonly]").inputValue();
  await dismiss(tab);
  return secret;
}

async function switchToken(tab: Tab, token = ""): Promise<void> {
  await press(tab, "Sign out");
  await expect(tab.at("#page")).toBeEmpty();
  await tab.enter("#token", token);
}

test("an administrator manages accounts, rooms, bots and codes", async ({ open, cluster, logIn }) => {
  const tab = await openConsole(open, cluster, "console#accounts");
  tab.expectedProblems.push(/status of 40[049]/);
  await tab.enter("#token", cluster.tokens?.admin ?? "");
  const dave = { name: "dave&co", password: " secret " };
  await act(tab, "Create account", { ...dave, displayName: MARKUP });
  await tab.shows("#page h2", MARKUP);
  await act(tab, "Link identity", { subject: MARKUP });
  await expect(tab.at("#page tbody")).toContainText([MARKUP]);
  await checkAppearance(tab, "identities");
  await act(tab, "Unlink");
  await expect(tab.at("#page")).toContainText("No identity is linked to it.");
  await act(tab, "Ban account");
  await expect(fact(tab, "Status")).toHaveText("Banned");
  await expect(logIn(dave)).rejects.toThrow(/block/);
  const erin = await logIn("erin");
  await go(tab, "Accounts");
  await expect(tab.at("#page tbody tr")).toHaveCount(2);
  await checkAppearance(tab, "accounts");
  await tab.click("a", "Banned accounts");
  await act(tab, "Lift ban");
  await logIn(dave);

  await go(tab, "Rooms");
  await act(tab, "Create room", { topic: "Plans", name: dave.name });
  await act(tab, "Rename", { topic: MARKUP });
  await act(tab, "Add member", { name: erin.account });
  await expect(fact(tab, "Members")).toHaveText("2");
  await checkAppearance(tab, "room");
  await tab.shows("#page", "No invitation is open.");
  for (const label of ["Make owner", "Mute"]) await act(tab, label);
  await expect(tab.at("section:has(h2:text-is('Muted')) a")).toHaveCount(1);
  await act(tab, "Unmute");
  await tab.shows("#page", "No member is muted.");
  for (const label of ["Ban", "Close room", "Reopen room"]) await act(tab, label);
  await tab.shows("section:has(h2:text('Banned from')) a", MARKUP);
  await act(tab, "Lift ban");
  await tab.shows("#page", "No account is banned from this room.");
  await expect(fact(tab, "Members")).toHaveText("1");
  await go(tab, "Rooms");
  await tab.click("#page a", MARKUP);
  await act(tab, "Delete room");
  await tab.shows("#page", "There are no rooms");

  await go(tab, "Bots");
  await act(tab, "Create bot", { name: "helper" });
  const first = await takeSecret(tab);
  await act(tab, "Replace credential");
  await logIn({ token: await takeSecret(tab) });
  await expect(logIn({ token: first })).rejects.toMatchObject({ code: 4115 });
  await act(tab, "Set webhook", { url: `${cluster.url}hook` });
  expect(await takeSecret(tab)).not.toBe("");
  await expect(tab.at("#page")).toContainText(/Credential\s*Valid\s*Webhook\s*Enabled/);
  await act(tab, "Remove device");
  await expect(tab.at("#page")).toContainText(/Credential\s*Revoked or expired\s*Webhook\s*Paused/);
  await act(tab, "Remove webhook");
  await expect(tab.at("#page")).toContainText(/Webhook\s*None/);
  await go(tab, "Bots");
  await tab.shows("#page a", "helper");

  await go(tab, "Invitation codes");
  await act(tab, "Create code", { note: MARKUP, uses: "3" });
  expect(await takeSecret(tab)).toMatch(/^(\w{5}-){3}\w{5}$/);
  await tab.shows("#page tr", /<img.*0 of 3/);
  await checkAppearance(tab, "codes");
  await act(tab, "Revoke");
  await tab.shows("#page", "There are no valid codes");

  await go(tab, "Accounts");
  await tab.enter("#page [name=name]", "dave");
  await tab.shows("#page", "No accounts match");
  await tab.enter("#page [name=name]", dave.name);
  await act(tab, "Set password", { password: "another one" });
  const isSessions = (url: URL) => url.pathname.endsWith("/sessions");
  await tab.page.route(isSessions, (route) =>
    route.request().method() === "DELETE"
      ? route.fulfill({ json: { sessions: 0, missingNodes: ["chat-2"] } })
      : route.fallback(),
  );
  await act(tab, "Log out");
  await tab.shows("dialog", /Not complete on every node.*chat-2 did not respond/);
  await dismiss(tab);
  await tab.page.unroute(isSessions);
  await act(tab, "Rename", { nickname: "David" });
  expect(tab.page.url()).not.toContain("dave");
  await press(tab, "Delete account");
  await checkAppearance(tab, "delete");
  // Enter cancels a destructive dialog.
  await tab.page.keyboard.press("Enter");
  await logIn({ ...dave, password: "another one" });
  await act(tab, "Delete account");
  await expect(tab.at("#page tbody th")).toHaveText([erin.account]);
  for (const operation of ["block_account", "delete_account", "revoke_invitation_code"]) {
    await expect.poll(() => cluster.log()).toMatch(new RegExp(`operation\\W+${operation}\\b.*result\\W+done`));
  }
});

test("a moderator works through reports, and each token gets its own part", async ({ open, cluster, logIn }) => {
  const [alice, bob] = [await logIn("alice"), await logIn("bob")];
  await bob.updateProfile({ nickName: "Bob" });
  await bob.send({ account: alice.account }, { text: "not reported" });
  const { mid } = await bob.send({ account: alice.account }, { text: MARKUP });
  await alice.report({ account: bob.account }, { reason: "spam", mid, comment: "<b>again</b>\nand again" });
  await alice.report({ account: bob.account }, { reason: "harassment" });

  const tab = await openConsole(open, cluster, "console#reports");
  await tab.enter("#token", SHOP_TOKEN);
  await expect(tab.at("nav a")).toHaveText(["Accounts", "Rooms", "Bots", "Invitation codes", "Reports"]);
  await tab.shows("#page", "There are no open reports");
  await go(tab, "Invitation codes");
  await act(tab, "Create code", { note: "for the shop" });
  await takeSecret(tab);
  await tab.shows("#page", /Valid only in shop.*for the shop/);
  await go(tab, "Accounts");
  await tab.shows("#page", "There are no accounts");
  await act(tab, "Create account", { name: "carol", displayName: "Carol", password: "long secret" });
  await expect(fact(tab, "Tenant")).toHaveText("shop");

  await switchToken(tab, cluster.tokens?.read);
  await tab.shows("#page h2", "Carol");
  await expect(tab.at("#page button, nav a:text('Reports')")).toHaveCount(0);
  await switchToken(tab, cluster.tokens?.operate);
  await expect(tab.at("#page button")).toHaveText(["Rename", "Log out", "Ban account"]);
  await go(tab, "Rooms");
  await press(tab, "Create room");
  await expect(tab.at("dialog option")).toHaveText(["Open to every account"]);
  await pick(tab, "Cancel");
  await go(tab, "Invitation codes");
  await expect(tab.at("#page [data-label=Tenant]")).toHaveText(["shop"]);
  await act(tab, "Revoke");
  await tab.shows("#page", "There are no valid codes");
  await tab.enter("#page [name=domain]", "shop");
  await tab.shows("#page", /Valid only in shop.*no valid codes/);

  // One report a page, as if its reporter had supplied the text.
  await tab.page.route("**/reports?*", async (route) => {
    const json = await (
      await route.fetch({
        url: route
          .request()
          .url()
          .replace(/limit=\d+/, "limit=1"),
      })
    ).json();
    Object.assign(json.reports[0].message ?? {}, { encrypted: true, verified: false });
    await route.fulfill({ json });
  });
  await go(tab, "Reports");
  await expect(tab.at("#page h2")).toHaveText(["Reports", "Reported message: spam", "Reported account: harassment"]);
  await tab.shows(".badge", "Unverified");
  await checkAppearance(tab, "reports");
  await tab.page.unrouteAll({ behavior: "wait" });

  await act(tab, "Delete message");
  await expect(tab.at("#page")).not.toContainText(/Unverified|not reported/);
  await expect(tab.at("blockquote")).toHaveText([MARKUP, "<b>again</b> and again"]);
  expect(JSON.stringify(await alice.history({ account: bob.account }))).not.toContain("onerror");
  await act(tab, "Ban account");
  await expect.poll(() => bob.state).toBe("closed");
  await act(tab, "Resolve", { note: MARKUP });
  await act(tab, "Dismiss");
  await tab.shows("#page", "There are no open reports");
  await tab.at("select").selectOption("resolved");
  await press(tab, "Show");
  await expect(tab.at("#page p:has(.badge)")).toHaveText([/Actioned.*<img/, /Dismissed/]);
  await act(tab, "Change decision", { note: "checked again" });
  await expect(tab.at("#page p:has(.badge)")).toHaveText([/Actioned.*checked again/, /Dismissed/]);
  // One hash, which is the author's.
  const deletion = new RegExp(`delete_message\\W+account_hash\\W+\\w{16}\\W+message_number\\W+${mid}\\b`);
  for (const line of [deletion, /resolve_report.*report\W+\w{32}\W+outcome\W+dismissed/]) {
    await expect.poll(() => cluster.log()).toMatch(line);
  }
});
