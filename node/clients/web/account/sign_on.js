// Single sign-on: the page's side of the redirects, and the stored tokens. provider.js speaks the protocol.

import { Code } from "@timcluster/client";
import { loaded } from "../on_demand.js";
import { toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { about, jwtSetting } from "../shared/server.js";
import { isSigningOn, lastingLogin, session } from "../shared/storage.js";
import { askForDisplayName, setDisplayName } from "./display_name.js";

/** @import { TimError } from "@timcluster/client" */
/** @import { Chat } from "../chat.js" */
/** @import { Grant } from "../shared/storage.js" */

/** A token is renewed this long before it expires. */
const MARGIN_MS = 10_000;

/** The provider's display name, from its redirect until the node has accepted the login. @type {string | undefined} */
let newName;

const loginSlot = () => (session.get() ? session : lastingLogin);

async function provider() {
  if (!about.signOn) throw new Error(t`The session has ended. Log in again.`);
  return new (await loaded(import("./provider.js"))).Provider(about.signOn);
}

/** Returns the stored tokens, unless they are another user's or belong to another provider. @param {string} name */
export function savedGrant(name) {
  const login = loginSlot().get();
  const grant = login?.name === name ? login.grant : undefined;
  return grant?.issuer === about.signOn?.issuer && grant?.clientId === about.signOn?.clientId ? grant : undefined;
}

/** Leaves for the provider. @param {boolean} stays */
export async function beginSignOn(stays) {
  const url = await (await provider()).begin({ stays, hash: location.hash === "#login" ? "" : location.hash });
  isSigningOn.set(true);
  // The back button may restore this page without starting it again.
  addEventListener("pageshow", () => location.reload());
  location.assign(url);
}

/** Call it at start-up. Stores the login if the provider has redirected here, and rejects if the sign-on has failed. */
export async function finishSignOn() {
  const [{ href }, page] = [location, new URL(location.href)];
  const [tenant, isResponse] = [page.searchParams.get("tenant"), page.searchParams.has("state")];
  const savedTenant = loginSlot().get()?.grant?.tenant;
  const wasSigningOn = isSigningOn.get();
  isSigningOn.set(undefined);
  // Notifications and the installed app open the page without its tenant.
  if (savedTenant && tenant === null && !wasSigningOn) {
    page.searchParams.set("tenant", savedTenant);
    return new Promise(() => location.replace(page));
  }
  if (!about.signOn) return;
  page.search = tenant === null ? "" : String(new URLSearchParams({ tenant }));
  if (isResponse) history.replaceState(null, "", page);
  if (!wasSigningOn) return;
  if (!isResponse) {
    // A provider must not redirect to a URL that it does not know, not even with an error.
    const [{ redirectUrl }, keys] = [about.signOn, jwtSetting("sign_on.redirect_url, sign_on.client_id")];
    throw new Error(
      t`Single sign-on was not completed. If the provider showed an error, an administrator should register ${redirectUrl} there, or check ${keys}.`,
    );
  }
  const { grant, subject, displayName, state } = await (await provider()).finish(href);
  const { stays, hash } = /** @type {{stays: boolean, hash: string}} */ (state);
  for (const slot of [session, lastingLogin]) slot.set(undefined);
  (stays ? lastingLogin : session).set({ name: subject, grant });
  newName = displayName;
  history.replaceState(null, "", Object.assign(page, { hash }));
}

/** Call it after each login. The first one after a sign-on takes over the provider's display name. @param {Chat} chat */
export async function adoptProvidedName(chat) {
  const name = newName;
  newName = undefined;
  if (name !== undefined) await (name ? setDisplayName(chat, name) : askForDisplayName(chat));
}

/**
 * Returns the SDK's token callback. Once the provider has ended the session, it returns the old token, whose refusal
 * ends the login. A rejection would count as an outage.
 * @param {string} name
 * @param {Grant} first
 * @returns {() => Promise<string>}
 */
export function tokenSource(name, first) {
  /** The SDK asks again only if the node has refused this. @type {string | undefined} */
  let given;
  async function next() {
    const grant = savedGrant(name);
    const isStale = grant && (grant.token === given || grant.expiresAt < Date.now() + MARGIN_MS);
    const renewed = isStale ? await (await provider()).refresh(grant) : undefined;
    // The user may have logged out meanwhile.
    if (renewed && savedGrant(name)) loginSlot().set({ name, grant: renewed });
    given = (renewed ?? grant ?? first).token;
    return given;
  }
  // A provider revokes the session if two tabs use the same refresh token.
  return async () => navigator.locks.request("tim.refresh", next);
}

/** Explains why the node has refused a token that the provider has just issued. @param {TimError} error */
export function signOnRefusal(error) {
  const isNew = newName !== undefined;
  newName = undefined;
  if (!isNew || error.code !== Code.Token) return undefined;
  const keys = jwtSetting("jwks_url, algorithms, account_claim, domain_claim, create_accounts");
  return t`The server has refused the provider's token. The account may be deleted. Otherwise an administrator should check ${keys}.`;
}

/** Logs out at the provider, which then returns to this page. @param {Grant} grant */
export async function endSignOn(grant) {
  try {
    const url = await (await provider()).end(grant);
    if (url) location.assign(url);
  } catch {
    toast(t`You are logged out here, but the provider did not respond. Log out there too.`);
  }
}
