// Single sign-on with a real Keycloak, whose realm has the default settings. Only --full runs it.

import { expect } from "../support/fixtures.ts";
import { type Keycloak, withKeycloak } from "../support/keycloak.ts";
import { administer, ageLogin, test as base, CLIENT_SECRET, providerEntry, staffKeys } from "../support/sign_on.ts";
import type { Tab } from "../support/tab.ts";
import { addressOf, choose, hasReceipt, pick, press, say } from "./steps.ts";

const ALICE = "6f1f6a52-5b0c-4d5e-9a53-0c1d2e3f4a5b";

const NAMES = { username: "alice", firstName: "Alice", lastName: "Ødegård", email: "alice@example.org" };
const GROUPS = {
  name: "groups",
  protocol: "openid-connect",
  protocolMapper: "oidc-group-membership-mapper",
  config: { "claim.name": "groups", "full.path": "false", "id.token.claim": "true" },
};
const COMPANY = { "required_claims.groups": ["chat"], lock_name: true, handle_claim: "email", show_deactivated: true };

/** The node hears of a logout from the client `chat`, and has to ask about the client `polled`. */
function realm(frontUrl: string) {
  const client = { secret: CLIENT_SECRET, redirectUris: [`${frontUrl}chat`] };
  const attributes = {
    "backchannel.logout.url": `${frontUrl}sign-on/back-channel-logout?provider=staff`,
    "backchannel.logout.session.required": "true",
  };
  return {
    realm: "acme",
    enabled: true,
    clients: [
      { ...client, clientId: "chat", attributes },
      { ...client, clientId: "polled", protocolMappers: [GROUPS] },
    ],
    groups: [{ name: "chat" }],
    users: [
      {
        id: ALICE,
        ...NAMES,
        enabled: true,
        emailVerified: true,
        groups: ["chat"],
        credentials: [{ type: "password", value: "secret" }],
      },
    ],
  };
}

const test = base.extend<{ keycloak: Keycloak }>({
  keycloak: ({ front }, use) =>
    withKeycloak(async (keycloak) => {
      front.providerUrls.push(keycloak.url);
      await keycloak.call("POST", "", realm(front.url));
      await use(keycloak);
    }),
  clusterOptions: ({ front, keycloak, secretFile }, use) => {
    const staff = staffKeys(front.url, `${keycloak.url}/realms/acme`, secretFile);
    const polled = { ...staff, ...COMPANY, id: "polled", label: "Polled", client_id: "polled", recheck_seconds: 1 };
    return use({ admin: true, config: providerEntry({ ...staff, recheck_seconds: 0 }) + providerEntry(polled) });
  },
});

/** Keycloak asks only for the password if it has a session. */
async function signOn(tab: Tab, label: string, hasSession = false): Promise<void> {
  await tab.click(".sign-on", label);
  if (!hasSession) await tab.at("#kc-form-login #username").fill("alice");
  await tab.enter("#kc-form-login #password", "secret");
  await choose(tab, "Notes to self");
}

test("with Keycloak, a lost laptop, a logout on either side and a disabled user end the login", async ({
  openPage,
  cluster,
  keycloak,
}) => {
  const tab = await openPage("chat");
  tab.expectedProblems.push(/PerformanceIssue.*\/login\/keycloak/);
  await signOn(tab, "Example ID");
  await expect(tab.at("#my-name")).toHaveText("Alice Ødegård");
  const account = await addressOf(tab);
  await ageLogin(tab);
  await tab.page.goto("about:blank");
  await administer(cluster, "DELETE", `accounts/${account}/sessions`);
  await tab.page.goto(`${tab.base}chat`, { waitUntil: "commit" });
  await tab.shows("#login .error", "Log in again");
  await signOn(tab, "Example ID", true);
  expect(await addressOf(tab)).toBe(account);

  await keycloak.call("POST", `/acme/users/${ALICE}/logout`, {});
  await tab.shows("#login .error", "Log in again");
  await signOn(tab, "Example ID");
  await press(tab, "Account and settings");
  await Promise.all([tab.page.waitForEvent("load"), pick(tab, "Log out")]);

  await signOn(tab, "Polled");
  await say(tab, "my last day");
  await hasReceipt(tab, "my last day", /Sent|Read/);
  await keycloak.call("PUT", `/acme/users/${ALICE}`, { ...NAMES, lastName: "Ito" });
  const profile = () => administer(cluster, "GET", `accounts/${account}/profile`);
  await expect.poll(profile).toMatchObject({ nickname: "Alice Ito", handle: NAMES.email });
  await keycloak.call("PUT", `/acme/users/${ALICE}`, { enabled: false });
  await expect.poll(profile).toMatchObject({ deactivated: true });
  await tab.shows("#login .error", "Log in again");
  await tab.hides("#resume");
});
