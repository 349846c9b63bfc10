// Steps that the SDK's tests share.

import { createRequire } from "node:module";
import { sameBytes } from "../../../node/clients/typescript/src/device_store.ts";
import {
  Client,
  type ClientOptions,
  type DeviceStore,
  type Events,
  register,
  type Socket,
} from "../../../node/clients/typescript/src/index.ts";
import type { Cluster } from "../support/cluster.ts";
import { test as base } from "../support/fixtures.ts";

const require = createRequire(new URL("../../../examples/clients/javascript/", import.meta.url));
export const WS_PACKAGE = require.resolve("ws");
export const NodeWebSocket: new (url: string) => Required<Socket> = require("ws");

export const webSocketUrl = (cluster: Cluster) => `${cluster.url.replace("http", "ws")}tim`;

/** Logs in, by default with the password of a new account. The client is closed at the end of the test. */
type LogIn = (
  account: string | ClientOptions["credentials"],
  prepare?: (client: Client) => void,
  options?: Partial<ClientOptions>,
) => Promise<Client>;

export const test = base.extend<{ logIn: LogIn }>({
  logIn: async ({ cluster }, use) => {
    const [url, clients] = [webSocketUrl(cluster), [] as Client[]];
    await use(async (account, prepare, options) => {
      const credentials = typeof account === "string" ? { name: account, password: "secret" } : account;
      if (typeof account === "string") await register(url, { name: account, password: "secret" });
      const client = new Client({ url, credentials, WebSocket: NodeWebSocket, timeoutMs: 120_000, ...options });
      clients.push(client);
      prepare?.(client);
      await client.connect();
      return client;
    });
    for (const client of clients) client.close();
  },
});

/** Returns an array that collects the events from now on. */
export function record<Name extends keyof Events>(client: Client, name: Name): Events[Name][] {
  const events: Events[Name][] = [];
  client.on(name, (event) => events.push(event));
  return events;
}

export async function befriend(first: Client, second: Client): Promise<void> {
  await first.addFriend(second.account, "hello");
  await second.addFriend(first.account);
}

export async function texts(messages: AsyncIterable<{ text?: string }>) {
  const all = [];
  for await (const { text } of messages) all.push(text);
  return all;
}

export function memoryStore(): DeviceStore {
  const states = new Map<string, Uint8Array | undefined>();
  return {
    load: async (account) => states.get(account),
    save: async (account, state, previous) => sameBytes(states.get(account), previous) && !!states.set(account, state),
  };
}
