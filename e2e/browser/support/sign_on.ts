// Fixtures and steps for a cluster with single sign-on.

import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import type { Cluster } from "./cluster.ts";
import { test as base, type Open } from "./fixtures.ts";
import { startProvider, type TestProvider } from "./provider.ts";
import type { Tab } from "./tab.ts";

export const CLIENT_SECRET = "a secret: with + and %";

interface Fixtures {
  /** A proxy for the node, because the page's URL must be known before the node starts. Tabs may visit `providerUrls`. */
  front: { url: string; nodePort: number; providerUrls: string[] };
  /** It has the confidential client `chat`, with back-channel logout for the node's provider `staff`. */
  provider: TestProvider;
  /** The path of a file with `CLIENT_SECRET`. */
  secretFile: string;
  /** Like `open`, through `front`. */
  openPage: (...parameters: Parameters<Open>) => Promise<Tab>;
}

/** Returns an entry of `accounts.providers` in TOML, which creates accounts. */
export function providerEntry(keys: Record<string, string | number | boolean | string[]>): string {
  const all = { create_accounts: true, ...keys };
  const lines = Object.entries(all).map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`);
  return `[[accounts.providers]]\n${lines.join("")}`;
}

/** Returns the keys of the provider `staff`. */
export const staffKeys = (frontUrl: string, issuer: string, secretFile: string) => ({
  id: "staff",
  label: "Example ID",
  issuer,
  client_id: "chat",
  client_secret_file: secretFile,
  redirect_url: `${frontUrl}chat`,
});

/** A spec adds the fixture `clusterOptions`. */
export const test = base.extend<Fixtures>({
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
    const front = { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/`, nodePort: 0, providerUrls: [] };
    await use(front);
    server.close();
  },
  provider: async ({ front }, use) => {
    const redirectUrls = [`${front.url}chat`, `${front.url}chat/icon.svg`];
    const backChannelUrl = `${front.url}sign-on/back-channel-logout?provider=staff`;
    const provider = await startProvider({ chat: { redirectUrls, secret: CLIENT_SECRET, backChannelUrl } });
    front.providerUrls.push(provider.issuer);
    await use(provider);
    provider.stop();
  },
  secretFile: ({ front: _ }, use, info) => {
    writeFileSync(info.outputPath("client-secret"), `${CLIENT_SECRET}\n`);
    return use(info.outputPath("client-secret"));
  },
  openPage: async ({ open, cluster, front }, use) => {
    front.nodePort = Number(new URL(cluster.url).port);
    await use(async (path, options) => {
      const tab = await open(path, { ...options, base: front.url });
      tab.expectedUrls.push(...front.providerUrls);
      // The browser logs each refused sign-on.
      tab.expectedProblems.push(/status of 40[13]/);
      return tab;
    });
  },
});

/** Fills the provider's login form. */
export const authenticate = (tab: Tab, user: string) => tab.enter("[name=user]", user);

/** Logs in from the page's form. The provider must ask for the user. */
export async function signOn(tab: Tab, user: string, label = "Example ID"): Promise<void> {
  await tab.click(".sign-on", label);
  await authenticate(tab, user);
}

/** Makes the stored sign-on old enough for a silent renewal. */
export function ageLogin(tab: Tab): Promise<void> {
  return tab.page.evaluate(() => {
    const login = JSON.parse(localStorage["tim.login"]);
    login.signOn.at = 0;
    localStorage["tim.login"] = JSON.stringify(login);
  });
}

/** Calls the admin API. */
export async function administer({ adminUrl, tokens }: Cluster, method: string, path: string, body?: object) {
  const headers = { authorization: `Bearer ${tokens?.admin}`, "content-type": "application/json" };
  const response = await fetch(`${adminUrl}api/v1/${path}`, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${path}: ${text}`);
  return JSON.parse(text || "{}");
}
