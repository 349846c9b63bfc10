// Single sign-on: the redirects to the provider and back. The node speaks the protocol, and issues a device credential.

// biome-ignore lint/style/noRestrictedImports: the bundle omits it from the index
import { beginSignOn, finishSignOn, SignOnError } from "../../typescript/src/sign_on.ts";
import { Code } from "@timcluster/client";
import { loaded, panels } from "../on_demand.js";
import { toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { findProvider, socketUrl, tenant } from "../shared/server.js";
import {
  asksProvider,
  currentLogin,
  deviceId,
  pendingSignOn,
  savedSignOn,
  session,
  storeLogin,
} from "../shared/storage.js";
import { explained } from "./sign_on_errors.js";

/** @import { SignOnRequest } from "@timcluster/client" */
/** @import { Chat } from "../chat.js" */
/** @import { Login } from "../shared/storage.js" */

const CHECK_MS = 5000;
/** The first byte of a request of command 98 in JSON. */
const JSON_EXTENSION = 0xe2;

/**
 * @typedef {object} Attempt
 * @property {string} provider
 * @property {boolean} stays
 * @property {boolean} [isAutomatic] Set if no action of the user has started it.
 * @property {SignOnRequest["prompt"]} [prompt]
 * @property {"delete" | "linked" | {link: string}} [next] What follows the login.
 * @property {string} [account] The only account that a silent sign-on or `next` is meant for.
 */

/** A login that ends sooner than this is not renewed, which rules out a loop of redirects. */
const RENEWAL_AGE_MIN_MS = 60_000;

/** From the provider's redirect until the login. @type {Attempt["next"] | "name"} */
let next;

/** Leaves for the provider. @param {Attempt} attempt @param {SignOnRequest["link"]} [link] */
export async function leaveForProvider(attempt, link) {
  const { provider, prompt = asksProvider.get() ? "login" : undefined } = attempt;
  const { redirectUrl = location.href } = findProvider(provider) ?? {};
  const [page, target] = [location, new URL(redirectUrl)].map(({ origin, pathname }) => origin + pathname);
  if (page !== target) {
    const text = t`This page is at ${String(page)}, but single sign-on returns to ${redirectUrl}.`;
    throw new Error(t`${text} An administrator should check ${"redirect_url"}.`);
  }
  const { url, flow } = await beginSignOn(socketUrl, { provider, tenant, prompt, link }).catch((error) =>
    Promise.reject(explained(error)),
  );
  pendingSignOn.set({ ...attempt, prompt, flow, hash: location.hash === "#login" ? "" : location.hash });
  // The back button may restore this page without starting it again.
  addEventListener("pageshow", ({ persisted }) => persisted && location.reload());
  // A redirect without the user is no step for the back button.
  if (attempt.isAutomatic) location.replace(url);
  else location.assign(url);
}

/** Call it at start-up. Stores the login if the provider has redirected here, and rejects if the sign-on has failed. */
export async function returnFromProvider() {
  const [response, page, pending] = [location.href, new URL(location.href), pendingSignOn.get()];
  pendingSignOn.set(undefined);
  const isResponse = page.searchParams.has("state");
  page.search = tenant ? String(new URLSearchParams({ tenant })) : "";
  if (isResponse) history.replaceState(null, "", Object.assign(page, { hash: pending?.hash ?? "" }));
  if (!pending) return;
  const { flow, provider, prompt, stays } = pending;
  if (!isResponse) {
    // A provider must not redirect to a URL that it does not know, not even with an error.
    const url = findProvider(provider)?.redirectUrl ?? "";
    throw new Error(
      t`Single sign-on was not completed. If the provider showed an error, an administrator should register ${url} there, or check ${"client_id"}.`,
    );
  }
  try {
    const signedOn = await finishSignOn(socketUrl, { flow, response, device: deviceId() });
    const { account, credentials, logoutHint, created, displayName } = signedOn;
    const isExpected = (pending.account ?? account) === account;
    if (prompt === "none" && !isExpected) throw new Error(t`The session has ended. Log in again.`);
    storeLogin({ name: account, tenant, ...credentials, signOn: { provider, logoutHint, at: Date.now() } }, stays);
    // The computer may be shared.
    asksProvider.set(stays ? undefined : true);
    if (isExpected) next = pending.next;
    if (created && !displayName) next = "name";
  } catch (error) {
    if (error instanceof SignOnError && error.reason === "notAllowed") asksProvider.set(true);
    if (prompt || !(error instanceof SignOnError && error.reason === "reauthenticate")) throw explained(error);
    await leaveForProvider({ ...pending, prompt: "login", isAutomatic: true });
    // The page is unloading.
    await new Promise(() => {});
  }
}

/** Call it after each login. It continues what the user has signed on for. @param {Chat} chat */
export async function continueAfterSignOn(chat) {
  const step = next;
  next = undefined;
  if (step === "name") await (await panels()).askForDisplayName(chat);
  else if (step === "linked") toast(t`Linked. This login now opens your account.`);
  else if (step === "delete") (await loaded(import("./data_forms.js"))).deleteAccount(chat, chat.me, true);
  else if (step) await link(step.link, { credential: currentLogin()?.credential ?? "" }, true);
}

/** Gives the user's identity at a provider to an account. @param {string} provider @param {SignOnRequest["link"]} proof */
export const link = (provider, proof, isAutomatic = false) =>
  leaveForProvider({ provider, stays: !session.get(), prompt: "login", next: "linked", isAutomatic }, proof);

/** Has the user prove the current sign-on again. @param {string} account @param {Attempt["next"]} step */
export function reauthenticate(account, step) {
  const { provider = "" } = savedSignOn(account) ?? {};
  return leaveForProvider({ provider, stays: !session.get(), prompt: "login", account, next: step });
}

/**
 * Tries to replace an ended login without the user, because some providers end each after a day. The node refuses that
 * after a logout. Resolves to whether the page is leaving.
 * @param {Login | undefined} login
 * @param {boolean} stays
 */
export async function renewSilently(login, stays) {
  const { provider = "", at = 0 } = login?.signOn ?? {};
  if (!findProvider(provider) || Date.now() - at < RENEWAL_AGE_MIN_MS) return false;
  return leaveForProvider({ provider, stays, prompt: "none", isAutomatic: true, account: login?.name }).then(
    () => true,
    () => false,
  );
}

/**
 * Resolves to whether the server refuses a login's credential. A session also ends at a login elsewhere. This check
 * opens none, so it does not end that one.
 * @param {Login} login
 */
export async function isRefused({ credential }) {
  if (!credential) return false;
  const auth = { extend: { "tim.credential": credential, "tim.device": deviceId() } };
  const request = JSON.stringify({ auth, request: { id: 1, op: "conversations", limit: 1 } });
  const body = new Blob([Uint8Array.of(JSON_EXTENSION), request]);
  try {
    const response = await fetch("tim2", { method: "POST", body, signal: AbortSignal.timeout(CHECK_MS) });
    const { error } = JSON.parse((await response.text()).slice(1));
    return error?.code === Code.Token;
  } catch {
    return false;
  }
}
