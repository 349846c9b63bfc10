// The HTTP endpoints next to a WebSocket URL.

import { rejection, TimError } from "./errors.ts";
import { Command, decode, encode, type Payload } from "./wire.ts";

const TIMEOUT_MS = 30_000;

export interface Account {
  name: string;
  password: string;
  domain?: string;
}

/** Resolves a relative path next to a WebSocket URL, which keeps a proxy's path prefix. */
export const httpUrl = (url: string, path: string) => new URL(path, url.replace(/^ws/i, "http")).href;

async function request(url: string, path: string, init: RequestInit): Promise<Response> {
  const target = httpUrl(url, path);
  // A redirect could lead a password to a plaintext URL.
  const response = await fetch(target, { signal: AbortSignal.timeout(TIMEOUT_MS), redirect: "error", ...init });
  if (!response.ok) throw new Error(`HTTP ${response.status}`);
  return response;
}

async function post(url: string, command: number, { name, password, domain }: Account): Promise<string> {
  let ack: Payload;
  try {
    const response = await request(url, "tim2", {
      method: "POST",
      body: encode(command, { name, pwd: password, domain }),
    });
    ack = decode(new Uint8Array(await response.arrayBuffer())).payload;
  } catch (cause) {
    throw new TimError("disconnected", `no valid response from the server at ${url}: ${cause}`, { cause });
  }
  if (!ack.ok) throw rejection(ack);
  return ack.n ?? "";
}

/** Creates an account and returns its ID. `url` is the server's WebSocket URL. */
export const register = (url: string, account: Account) => post(url, Command.Register, account);

/** Returns a login token for one session. */
export const requestToken = (url: string, account: Account) => post(url, Command.Token, account);

/** Returns the data centres' URLs, not yet validated. */
export async function route(url: string, account: string): Promise<unknown[]> {
  const { dataCenters } = await (await request(url, `route?account=${encodeURIComponent(account)}`, {})).json();
  return dataCenters.map((dataCenter: { url?: unknown }) => dataCenter.url);
}
