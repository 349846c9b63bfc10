import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { test as base, expect } from "../support/fixtures.ts";
import { DISPLAY_NAME, RESOURCE, startProvider } from "../support/provider.ts";
import type { Tab } from "../support/tab.ts";
import { addressOf, choose, hasReceipt, logIn, pick, press, reload, say } from "./steps.ts";

interface Fixtures {
  /** A proxy for the node, because the page's URL must be known before the node starts. */
  front: { url: string; nodePort: number };
  provider: Awaited<ReturnType<typeof startProvider>>;
  openPage: (path: string) => Promise<Tab>;
}

/** Each is a tenant with its own client. All but the first have a wrong setting. */
const TENANTS = ["bank", "slash", "path", "audience", "moved", "unregistered", "algorithm"];

function configuration(issuer: string, pageUrl: string): string {
  const keys = (tenant: string) => `
    issuer = "${issuer}${{ slash: "/", path: "/realm" }[tenant] ?? ""}"
    audience = "${{ audience: "another", bank: RESOURCE }[tenant] ?? (tenant || "chat")}"
    algorithms = ["${tenant === "algorithm" ? "RS256" : "ES256"}"]
    jwks_url = "${issuer}/jwks"
    sign_on.client_id = "${tenant || "chat"}"
    sign_on.redirect_url = "${tenant === "moved" ? "https://chat.example/chat" : pageUrl}${tenant && `?tenant=${tenant}`}"
    sign_on.label = "${tenant ? "" : "Example ID"}"
    sign_on.parameters = "prompt=consent${tenant === "bank" ? `&resource=${RESOURCE}` : ""}"\n`;
  const tenants = TENANTS.map((name) => `[[tenants.list]]\ndomain = "${name}"\n[tenants.list.jwt]${keys(name)}`);
  return `[accounts.jwt]${keys("")}[tenants]\nenabled = true\n${tenants.join("")}`;
}

const test = base.extend<Fixtures>({
  // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern
  front: async ({}, use) => {
    const server = createServer((socket) => {
      const node = connect(front.nodePort, "127.0.0.1").on("error", () => socket.destroy());
      socket
        .on("error", () => node.destroy())
        .pipe(node)
        .pipe(socket);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const front = { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/`, nodePort: 0 };
    await use(front);
    server.close();
  },
  provider: async ({ front }, use) => {
    const urls = Object.fromEntries(TENANTS.map((name) => [name, `${front.url}chat?tenant=${name}`]));
    const provider = await startProvider({ ...urls, chat: `${front.url}chat`, unregistered: front.url });
    await use(provider);
    provider.stop();
  },
  clusterOptions: ({ front, provider }, use) =>
    use({ admin: true, config: configuration(provider.issuer, `${front.url}chat`) }),
  openPage: async ({ open, cluster, front, provider }, use) => {
    front.nodePort = Number(new URL(cluster.url).port);
    await use(async (path) => {
      const tab = await open(path, { base: front.url });
      tab.expectedUrls.push(provider.issuer);
      return tab;
    });
  },
});

/** The provider shows this button only without a session. */
async function signOn(tab: Tab, button = "Authenticate"): Promise<void> {
  await tab.at("#sign-on").click();
  await press(tab, button);
}

/** Makes the stored token one that has expired while the page was closed. */
function spoilToken(tab: Tab): Promise<void> {
  return tab.page.evaluate(() => {
    const login = JSON.parse(localStorage["tim.login"]);
    Object.assign(login.grant, { token: "a.b.c", expiresAt: 0 });
    localStorage["tim.login"] = JSON.stringify(login);
  });
}

/** Reconnects, and damages that login's token. The node refuses it as it does an expired one. */
function reconnectWithSpoiltToken(): void {
  const { send } = WebSocket.prototype;
  WebSocket.prototype.send = function (frame: Uint8Array<ArrayBuffer>) {
    const start = String.fromCharCode(...frame).indexOf('"eyJ');
    if (start >= 0) {
      frame[start + 1]++;
      WebSocket.prototype.send = send;
    }
    send.call(this, frame);
  };
  dispatchEvent(new Event("offline"));
}

test("a user signs on, gets the provider's name, stays logged in and logs out", async ({
  openPage,
  provider,
  front,
}) => {
  const tab = await openPage("chat");
  await tab.shows("#sign-on", "Log in with Example ID");
  await tab.review("sign-on");
  expect(tab.requests.filter((url) => /provider/.test(url) || url.startsWith(provider.issuer))).toEqual([]);
  await signOn(tab);
  await choose(tab, "Notes to self");
  expect(new URL(tab.page.url()).search).toBe("");
  expect(tab.requests).toContainEqual(expect.stringContaining("code_challenge_method=S256"));
  const account = await addressOf(tab);
  // The page stores the name after its login, which a reload would interrupt.
  await expect(tab.at("#my-name")).toHaveText(DISPLAY_NAME);

  await reload(tab);
  expect(provider.state.refreshes).toBe(0);
  await spoilToken(tab);
  await reload(tab);
  expect(provider.state.refreshes).toBe(1);
  // The provider rotates refresh tokens, so this needs the new one.
  await tab.page.evaluate(reconnectWithSpoiltToken);
  await expect.poll(() => provider.state.refreshes).toBe(2);
  await say(tab, "still here");
  await hasReceipt(tab, "still here", /Sent|Delivered|Read/);

  await press(tab, "Account and settings");
  await tab.shows("#my-name", DISPLAY_NAME);
  await tab.hides("#change-password");
  await press(tab, "Log out");
  await press(tab, "End session");
  await tab.shows("#sign-on", "Log in");
  expect(provider.state.revocations).toBe(1);
  expect(await tab.page.evaluate(() => JSON.stringify([localStorage, sessionStorage]))).not.toMatch(/token/i);

  // In a tenant, the same user has another account. Only the access token has this tenant's audience.
  await tab.goto("chat?tenant=bank");
  await tab.hides("#password");
  await signOn(tab);
  expect(await addressOf(tab)).not.toBe(account);
  await spoilToken(tab);
  await tab.page.goto(`${front.url}chat`, { waitUntil: "commit" });
  await tab.shows("#connection", "Online");
  await expect(tab.page).toHaveURL(/tenant=bank/);
  expect(provider.state.refreshes).toBe(3);

  provider.state.isDisabled = true;
  tab.expectedProblems.push(/status of 400/);
  await spoilToken(tab);
  await tab.page.reload();
  await tab.shows("#login .error", "Log in again");

  provider.state.isDisabled = false;
  await tab.at("#stay").uncheck();
  await signOn(tab, "Continue");
  await press(tab, "Account and settings");
  expect(await tab.page.evaluate(() => JSON.stringify(localStorage))).not.toMatch(/token/i);
  await tab.at("#delete-account").click();
  await tab.click("dialog[open]:not(#settings) button", "Delete account");
  await tab.shows("button", "End session");
});

test("a wrong issuer, audience, redirect or algorithm names its setting", async ({ openPage }) => {
  const tab = await openPage("chat");
  tab.expectedProblems.push(/status of 400/, /realm\/\.well-known|net::ERR_FAILED/);
  const goBack = async () => {
    await tab.shows("h1", "invalid_redirect_uri");
    await tab.page.goBack();
  };
  const cases: [string, RegExp, (() => Promise<void>)?][] = [
    ["slash", /issuer is ".*\d", not ".*\/".*tenants.list.jwt.issuer \(domain = "slash"\)/],
    ["path", /No OpenID provider responds.*jwt.issuer/],
    ["moved", /returns to https:\/\/chat.example.*jwt.sign_on.redirect_url/],
    ["unregistered", /register http.*tenant=unregistered.*jwt.sign_on.redirect_url/, goBack],
    ["audience", /for "audience", not "another".*jwt.audience/, () => press(tab, "Authenticate")],
    ["algorithm", /refused the provider's token.*algorithms/, () => press(tab, "Continue")],
  ];
  for (const [tenant, error, atProvider] of cases) {
    await tab.goto(`chat?tenant=${tenant}`);
    await tab.at("#sign-on").click();
    await atProvider?.();
    await tab.shows("#login .error", error);
  }
  await tab.page.setViewportSize({ width: 390, height: 600 });
  await tab.review("sign-on-error");
});

test("passwords still work, and an account without a display name chooses one", async ({
  openPage,
  cluster,
  request,
}) => {
  const [accounts, headers] = [
    `${cluster.adminUrl}api/v1/accounts`,
    { authorization: `Bearer ${cluster.tokens?.admin}` },
  ];
  const { account } = await (
    await request.post(accounts, { headers, data: { name: "dave@example.org", password: "secret" } })
  ).json();
  const nickname = async () =>
    (await (await request.get(`${accounts}/${account}/profile`, { headers })).json()).nickname;
  const tab = await openPage("chat");
  await press(tab, "Use a password");
  await logIn(tab, "dave@example.org");
  await tab.shows("dialog h2", "Choose your name");
  expect(await nickname()).toBeFalsy();
  await pick(tab, "Save");
  await expect.poll(nickname).toBe("dave");
});
