// Single sign-on. The node speaks OpenID Connect, and issues a device credential. `url` is always its WebSocket URL.

import { TimError } from "./errors.ts";
import { type HttpOptions, httpUrl } from "./http.ts";
import { cancellable, fromUtf8, requireFetch, toUtf8 } from "./platform.ts";

const TIMEOUT_MS = 30_000;

export interface SignOnProvider {
  id: string;
  /** The name to show. It may be empty. */
  label: string;
  /** The chat page's. It is empty if only apps use this provider. */
  redirectUrl: string;
  /** Whether the user of a deleted account can sign on again, as a new account. */
  returnsAfterDeletion: boolean;
}

export interface SignOnRequest {
  /** Default: the tenant's first provider. */
  provider?: string;
  tenant?: string;
  /** One of the provider's `app_redirect_urls`. Default: the chat page. */
  redirectUrl?: string;
  /** With `login`, the provider authenticates the user even if it has a session. With `none`, it shows no page. */
  prompt?: "login" | "none";
  /** The existing account that gets the identity. A credential must be from a `login` prompt of the last 5 minutes. */
  link?: { name: string; password: string } | { credential: string };
}

/** A completed sign-on. It is plain JSON, and a secret. */
export interface SignedOn {
  account: string;
  provider: string;
  /** The option of a client with the same `device.id`. Only a saved sign-on can have a token. */
  credentials: { credential: string } | { token: string };
  expiresAt: number;
  logoutHint?: string;
  /** The user's name at the provider. */
  displayName?: string;
  /** Whether the account is new. */
  created: boolean;
}

/** The provider's logout page leads to `redirectUrl`. */
export type SignOnLogout = Pick<SignedOn, "credentials" | "logoutHint"> & Pick<SignOnRequest, "redirectUrl">;

/** Its `reason` is a stable name, such as `reauthenticate` or `banned`. */
export class SignOnError extends TimError {
  /** The configuration key that an administrator should check. */
  readonly setting?: string;
  /** The end of a ban. */
  readonly until?: number;
  /** The refused user, such as an email address, if the provider has authenticated one. */
  readonly user?: string;

  constructor(
    status: number,
    body: { error: string; message: string; setting?: string; until?: number; user?: string },
  ) {
    super("rejected", body.message, { status, reason: body.error });
    this.setting = body.setting;
    this.until = body.until;
    this.user = body.user;
  }
}

async function call(url: string, step: string, fields: object | undefined, options: HttpOptions) {
  const fetch = requireFetch(options.fetch);
  const target = httpUrl(url, `sign-on/${step}`);
  const headers = { "content-type": "application/json" };
  const request = fields ? { method: "POST", headers, body: toUtf8(JSON.stringify(fields)) } : { method: "GET" };
  try {
    return await cancellable(undefined, TIMEOUT_MS, async (signal) => {
      const response = await fetch(target, { ...request, signal, redirect: "error" });
      const { status } = response;
      if (status === 404) {
        throw new TimError("unsupported", `${target} is missing; a proxy must pass this path`);
      }
      const body = JSON.parse(fromUtf8(new Uint8Array(await response.arrayBuffer())));
      if (status === 200) return body;
      throw body.error && body.message ? new SignOnError(status, body) : new Error(`HTTP ${status}`);
    });
  } catch (cause) {
    if (cause instanceof TimError) throw cause;
    throw new TimError("disconnected", `no valid response from ${target}: ${cause}`, { cause });
  }
}

export async function signOnProviders(url: string, tenant = "", options: HttpOptions = {}): Promise<SignOnProvider[]> {
  return (await call(url, `providers?tenant=${encodeURIComponent(tenant)}`, undefined, options)).providers;
}

/** Returns the provider's login page, and a secret for `finishSignOn` that must stay on this device. Both last 15 minutes. */
export function beginSignOn(
  url: string,
  request: SignOnRequest = {},
  options: HttpOptions = {},
): Promise<{ url: string; flow: string }> {
  return call(url, "begin", request, options);
}

/** `response` is the whole URL that the provider has redirected to. It works once, so begin again after an error. */
export async function finishSignOn(
  url: string,
  request: { flow: string; response: string; device: string },
  options: HttpOptions = {},
): Promise<SignedOn> {
  const { credential, ...details } = await call(url, "finish", request, options);
  return { ...details, credentials: { credential } };
}

/** Removes the credential's device, and returns the provider's logout page if it has one. */
export async function endSignOn(
  url: string,
  login: SignOnLogout,
  options: HttpOptions = {},
): Promise<string | undefined> {
  const { credentials, logoutHint, redirectUrl } = login;
  if (!("credential" in credentials)) return undefined;
  return (await call(url, "end", { ...credentials, logoutHint, redirectUrl }, options)).url ?? undefined;
}
