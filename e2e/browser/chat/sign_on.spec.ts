import * as sdk from "../../../node/clients/typescript/src/index.ts";
import { NodeWebSocket, webSocketUrl } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { RESOURCE, startProvider, type TestProvider } from "../support/provider.ts";
import {
  administer,
  ageLogin,
  authenticate,
  test as base,
  providerEntry,
  signOn,
  staffKeys,
} from "../support/sign_on.ts";
import type { Tab } from "../support/tab.ts";
import { addressOf, choose, hasReceipt, histories, logIn, pick, press, reload, say } from "./steps.ts";

/** The tenant `bank` has a JWT issuer that is also its provider. Only the access token has that audience. */
const tenantSections = (issuer: string, page: string) => `
  [tenants]
  enabled = true
  [[tenants.list]]
  domain = "blog"
  [[tenants.list]]
  domain = "wrong"
  [[tenants.list]]
  domain = "bank"
  [tenants.list.jwt]
  issuer = "${issuer}"
  audience = "${RESOURCE}"
  algorithms = ["RS256"]
  jwks_url = "${issuer}/jwks"
  [[accounts.providers]]
  id = "default"
  tenant = "bank"
  issuer = "${issuer}"
  client_id = "public"
  create_accounts = true
  redirect_url = "${page}?tenant=bank"
  parameters = "resource=${RESOURCE}"\n`;

const test = base.extend<{ partner: TestProvider }>({
  partner: async ({ front }, use) => {
    const page = `${front.url}chat`;
    const partner = await startProvider({
      public: { redirectUrls: [`${page}?provider=partner`, `${page}?tenant=bank`] },
      confidential: { redirectUrls: [`${page}?tenant=wrong`], secret: "unknown to the node" },
    });
    front.providerUrls.push(partner.issuer);
    await use(partner);
    partner.stop();
  },
  clusterOptions: ({ front, provider, partner: { issuer }, secretFile }, use) => {
    const page = `${front.url}chat`;
    const staff = staffKeys(front.url, provider.issuer, secretFile);
    const wrong = { tenant: "wrong", issuer, client_id: "public", redirect_url: `${page}?tenant=wrong` };
    const entries = [
      providerEntry({
        ...staff,
        recheck_seconds: 1,
        "required_claims.groups": ["chat"],
        app_redirect_urls: [`${page}/icon.svg`],
      }),
      providerEntry({
        id: "partner",
        label: "Partner",
        issuer,
        client_id: "public",
        redirect_url: `${page}?provider=partner`,
      }),
      providerEntry({ ...wrong, id: "unregistered" }),
      providerEntry({ ...wrong, id: "secret", client_id: "confidential" }),
      providerEntry({
        ...wrong,
        id: "moved",
        client_id: "moved",
        redirect_url: "https://chat.example/chat?tenant=wrong",
      }),
      providerEntry({
        ...wrong,
        id: "path",
        issuer: `${issuer}/realm`,
        redirect_url: `${wrong.redirect_url}&provider=path`,
      }),
    ];
    return use({ admin: true, config: entries.join("") + tenantSections(issuer, page) });
  },
});

const stored = (tab: Tab) => tab.page.evaluate(() => JSON.stringify([localStorage, sessionStorage]));

async function inSettings(tab: Tab, ...buttons: string[]): Promise<void> {
  await press(tab, "Account and settings");
  for (const name of buttons) await pick(tab, name);
}

test("a sign-on outlasts an outage of the provider, and ends with each withdrawal", async ({
  openPage,
  provider,
  cluster,
}) => {
  provider.user("dana").name = "Dana <b>Ødegård</b>";
  const tab = await openPage("chat");
  await expect(tab.at(".sign-on")).toHaveText(["Log in with Example ID", "Log in with Partner"]);
  await tab.review("sign-on");
  await signOn(tab, "dana");
  await choose(tab, "Notes to self");
  expect(new URL(tab.page.url()).search).toBe("");
  const account = await addressOf(tab);
  await expect(tab.at("#my-name")).toHaveText("Dana <b>Ødegård</b>");
  expect(tab.requests).not.toContain(`${provider.issuer}/token`);
  expect(await stored(tab)).not.toMatch(/eyJ[\w-]+\.eyJ/);

  provider.state.outageStatus = 500;
  await expect.poll(() => provider.state.failures).toBeGreaterThan(0);
  await reload(tab);
  await say(tab, "still here");
  await hasReceipt(tab, "still here", /Sent|Read/);
  provider.state.outageStatus = 0;

  // A lost laptop still has its session at the provider, which helps neither the silent attempt nor the button.
  await ageLogin(tab);
  await tab.page.goto("about:blank");
  await administer(cluster, "DELETE", `accounts/${account}/sessions`);
  await tab.page.goto(`${tab.base}chat`, { waitUntil: "commit" });
  await tab.shows("#login .error", "Log in again");
  expect(tab.requests).toContainEqual(expect.stringContaining("prompt=none"));
  await expect.poll(() => histories(tab)).toEqual([]);
  await signOn(tab, "dana");
  await tab.shows("#conversations", "still here");

  provider.user("dana").isDisabled = true;
  await tab.shows("#login .error", "Log in again");
  expect(await stored(tab)).not.toContain("credential");
});

test("a refusal says why, and a deleted user returns as a new account", async ({ openPage, provider, cluster }) => {
  const tab = await openPage("chat");
  await tab.click(".sign-on", "Example ID");
  await press(tab, "Cancel");
  await tab.shows("#login .error", "cancelled");
  provider.user("erin").groups = [];
  await signOn(tab, "erin");
  await tab.shows("#login .error", "Erin has no access");

  provider.user("erin").groups = ["chat"];
  await tab.at("#stay").uncheck();
  await signOn(tab, "erin");
  const first = await addressOf(tab);
  // The next person at a shared computer gets the provider's form, and not Erin's account.
  const next = await openPage("chat", { sameProfileAs: tab });
  next.expectsWebSocket = false;
  await next.click(".sign-on", "Example ID");
  await expect(next.page.getByRole("button", { name: "Authenticate" })).toBeVisible();
  await next.page.close();
  expect(await tab.page.evaluate(() => JSON.stringify(localStorage))).not.toContain("credential");
  expect(await histories(tab)).toEqual([]);
  await inSettings(tab, "Delete account…");
  await tab.shows("dialog", "a new, empty account");
  await pick(tab, "Log in to confirm");
  await authenticate(tab, "erin");
  await pick(tab, "Delete account");
  await tab.shows("#toast", "Your account was deleted");
  await tab.page.context().clearCookies();
  await signOn(tab, "erin");
  const second = await addressOf(tab);
  expect(second).not.toBe(first);

  await administer(cluster, "PUT", `accounts/${second}/block`, { seconds: 3600 });
  await tab.page.context().clearCookies();
  await signOn(tab, "erin");
  await tab.shows("#login .error", /banned until .*\d{4}/);
});

test("a password account links two providers, and logs out at the provider", async ({ openPage, cluster }) => {
  const { account } = await administer(cluster, "POST", "accounts", { name: "dave@example.org", password: "secret" });
  const tab = await openPage("chat");
  await press(tab, "Use a password");
  await tab.shows("#forgotten", "An administrator");
  await logIn(tab, "dave@example.org");
  await tab.shows("dialog h2", "Choose your name");
  await pick(tab, "Save");
  await expect(tab.at("#my-name")).toHaveText("dave");
  await inSettings(tab, "Link a login", "Example ID");
  await tab.enter("dialog [type=password]", "wrong");
  await tab.shows("dialog .error", "password is wrong");
  await tab.review("link");
  await tab.enter("dialog [type=password]", "secret");
  await authenticate(tab, "dave");
  await tab.shows("#toast", "Linked");
  expect(await addressOf(tab)).toBe(account);

  await inSettings(tab, "Link a login", "Partner", "Continue");
  await Promise.all([tab.page.waitForRequest(/client_id=public/), authenticate(tab, "dave")]);
  await authenticate(tab, "david");
  await tab.shows("#toast", "Linked");
  await inSettings(tab, "Log out");
  await press(tab, "End session");
  await tab.shows(".sign-on", "Partner");
  expect(await stored(tab)).not.toContain("credential");
  await signOn(tab, "david", "Partner");
  expect(await addressOf(tab)).toBe(account);
});

test("the settings and drafts of 0.5.0 stay and its tokens go, and a password logs in to its tenant", async ({
  openPage,
  cluster,
}) => {
  const tab = await openPage("chat?tenant=bank");
  // Only a login for the tab still stores its drafts in the format of 0.5.0.
  await tab.at("#stay").uncheck();
  await signOn(tab, "frank", "single sign-on");
  await choose(tab, "Notes to self");
  await tab.at("textarea").fill("half a thought");
  await expect.poll(() => stored(tab)).toContain("half a thought");
  await tab.page.evaluate(() => {
    const key = `tim.drafts.${JSON.parse(sessionStorage["tim.session"]).name}`;
    localStorage["tim.drafts.user|17"] = sessionStorage[key];
    sessionStorage.clear();
    localStorage["tim.login"] = JSON.stringify({ name: "user|17", grant: { tenant: "bank", refreshToken: "old" } });
  });
  await tab.page.goto(`${tab.base}chat`, { waitUntil: "commit" });
  await tab.shows("#conversations", "Draft: half a thought");
  await expect(tab.page).toHaveURL(/tenant=bank/);
  expect(await stored(tab)).not.toMatch(/refreshToken|user\|17/);

  const writer = { name: "writer", password: "secret", domain: "blog" };
  const { account } = await administer(cluster, "POST", "accounts", writer);
  await tab.goto("chat?tenant=blog");
  await tab.at("#stay").uncheck();
  await logIn(tab, "writer");
  await reload(tab);
  expect(await addressOf(tab)).toBe(account);
});

test("a wrong issuer, redirect or client secret names its setting", async ({ openPage }) => {
  const tab = await openPage("chat?tenant=wrong");
  tab.expectedProblems.push(/status of (400|502|503)/);
  tab.expectsWebSocket = false;
  const goBack = async () => {
    await tab.shows("h1", "invalid_redirect_uri");
    await tab.page.goBack();
  };
  const cases: [string, RegExp, (() => Promise<void>)?][] = [
    ["path", /providers.*issuer/],
    ["moved", /returns to https:\/\/chat.example.*redirect_url/],
    ["unregistered", /register http.*tenant=wrong/, goBack],
    ["secret", /client_secret_file/, () => authenticate(tab, "gina")],
  ];
  for (const [id, error, atProvider] of cases) {
    await tab.click(".sign-on", id);
    await atProvider?.();
    await tab.shows("#login .error", error);
  }
  await tab.page.setViewportSize({ width: 390, height: 700 });
  await tab.review("sign-on-error");
});

test("an app signs on through the SDK, until the user logs out at the provider", async ({
  openPage,
  cluster,
  provider,
  front,
}) => {
  const [url, redirectUrl, id] = [webSocketUrl(cluster), `${front.url}chat/icon.svg`, "phone"];
  expect(await sdk.signOnProviders(url)).toMatchObject([{ id: "staff" }, { id: "partner" }]);
  await expect(sdk.beginSignOn(url, { redirectUrl: front.url })).rejects.toMatchObject({ reason: "invalid" });
  const { flow, url: loginPage } = await sdk.beginSignOn(url, { redirectUrl });
  const browser = await openPage(loginPage);
  browser.expectsWebSocket = false;
  browser.expectedProblems.push(/status of 404/);
  await authenticate(browser, "hana");
  await browser.page.waitForURL(/icon\.svg\?/);
  const { credentials, ...details } = await sdk.finishSignOn(url, { flow, response: browser.page.url(), device: id });
  const client = new sdk.Client({ url, credentials, device: { id }, extensions: true, WebSocket: NodeWebSocket });
  await client.connect();
  expect(details).toMatchObject({ account: client.account, displayName: "Hana", created: true });

  // Without the token endpoint, only the back channel can end the session.
  provider.state.outageStatus = 503;
  await browser.goto(`${provider.issuer}/session/end`);
  await press(browser, "End session");
  await expect.poll(() => client.state).toBe("closed");
});
