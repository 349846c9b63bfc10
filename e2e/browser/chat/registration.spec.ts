import { expect, test } from "../support/fixtures.ts";
import { LOGIN, logIn } from "./steps.ts";

const config = '[accounts]\nregistration = "invitation"\n[sessions]\nper_account_max = 2\n';
test.use({ clusterOptions: { admin: true, config } });

test("a link fills in the invitation code, which admits one account", async ({ cluster, open }) => {
  const headers = { authorization: `Bearer ${cluster.tokens?.admin}` };
  const created = await fetch(`${cluster.adminUrl}api/v1/invitation-codes`, { method: "POST", headers, body: "{}" });
  const { code } = await created.json();

  const alice = await open(`chat#code=${code}`);
  await expect(alice.at("#code")).toHaveValue(code);
  await alice.at("#name").fill("alice");
  await alice.at("#password").fill("secret");
  await alice.at("#password").press("Enter");
  await alice.shows("#conversations", "Notes to self");
  expect(alice.page.url()).not.toContain(code);

  // A first visit would show the demo, which cannot register its accounts here.
  const bob = await open("chat");
  bob.expectsWebSocket = false;
  await bob.at("#name").fill("bob");
  await bob.at("#password").fill("secret");
  await bob.click("#login button", "Register");
  await bob.shows("#login .error", "You need an invitation code to register.");
  await expect(bob.at("#code")).toBeFocused();
  await bob.at("#code").fill(code);
  await bob.click("#login button", "Register");
  await bob.shows("#login .error", "This invitation code is wrong, expired or used up.");

  await logIn(await open(LOGIN), "alice");
});
