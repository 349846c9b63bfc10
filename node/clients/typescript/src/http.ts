// The HTTP endpoints next to a WebSocket URL.

import { rejection, TimError } from "./errors.ts";
import { type Bytes, cancellable, type Fetch, fromUtf8, requireFetch, resolveUrl } from "./platform.ts";
import { Command, decode, encode, type Payload } from "./wire.ts";

const TIMEOUT_MS = 30_000;

export interface Account {
  name: string;
  password: string;
  domain?: string;
}

export interface HttpOptions {
  /** Default: the global `fetch`. */
  fetch?: Fetch;
}

/** Resolves a relative path next to a WebSocket URL, which keeps a proxy's path prefix. */
export const httpUrl = (url: string, path: string) => resolveUrl(path, url.replace(/^ws/i, "http"));

function request(fetch: Fetch, url: string, path: string, body?: Bytes): Promise<Bytes> {
  return cancellable(undefined, TIMEOUT_MS, async (signal) => {
    // A redirect could lead a password to a plaintext URL.
    const response = await fetch(httpUrl(url, path), {
      method: body ? "POST" : "GET",
      body,
      signal,
      redirect: "error",
    });
    if (response.status !== 200) throw new Error(`HTTP ${response.status}`);
    return new Uint8Array(await response.arrayBuffer());
  });
}

export async function post(url: string, frame: Bytes, options: HttpOptions): Promise<string> {
  const fetch = requireFetch(options.fetch);
  let ack: Payload;
  try {
    ack = decode(await request(fetch, url, "tim2", frame)).payload;
  } catch (cause) {
    throw new TimError("disconnected", `no valid response from the server at ${url}: ${cause}`, { cause });
  }
  if (!ack.ok) throw rejection(ack);
  return ack.n ?? "";
}

/**
 * Creates an account and returns its ID. `url` is the server's WebSocket URL. A server with open registration ignores
 * `invitationCode`.
 */
export async function register(url: string, account: Account, invitationCode?: string, options: HttpOptions = {}) {
  const extend = invitationCode ? { "tim.invitationCode": invitationCode } : undefined;
  return post(url, encode(Command.Register, { ...toLogin(account), extend }), options);
}

/** Returns a login token for one session. */
export async function requestToken(url: string, account: Account, options: HttpOptions = {}) {
  return post(url, encode(Command.Token, toLogin(account)), options);
}

const toLogin = ({ name, password, domain }: Account) => ({ name, pwd: password, domain });

/** Returns the data centres' URLs, not yet validated. */
export async function route(url: string, account: string, options: HttpOptions = {}): Promise<unknown[]> {
  const body = await request(requireFetch(options.fetch), url, `route?account=${encodeURIComponent(account)}`);
  return JSON.parse(fromUtf8(body)).dataCenters.map((dataCenter: { url?: unknown }) => dataCenter.url);
}
