// Single sign-on: the redirects to the provider and back. The node speaks the protocol, and issues a token.

/** @typedef {{ id: string, tenant: string, label: string, redirectUrl: string }} Offer */
/** @typedef {{ offer: Offer, isFresh: boolean, flow: string, hash: string }} Pending */

/** In the tab's storage while it is at the provider. */
const PENDING = "tim.console.signOn";
/** In the browser's storage after a sign-out or a refusal, when the provider's cookie must not decide who is next. */
const ASKS = "tim.console.ask";
const TIMEOUT_MS = 20_000;

class Refusal extends Error {
  reason = "";
}

/** @param {string} step @param {RequestInit} [request] */
async function send(step, request) {
  const options = { ...request, signal: AbortSignal.timeout(TIMEOUT_MS) };
  const response = await fetch(`console/sign-on${step}`, options).catch(() => {
    throw new Error("The node is not responding. Check the connection or open another node.");
  });
  // A proxy's error page is not JSON.
  const body = await response.json().catch(() => ({}));
  if (response.ok) return body;
  const text = body.message ?? body.detail ?? `Unexpected response (HTTP ${response.status})`;
  throw Object.assign(new Refusal(body.user ? `${body.user}: ${text}.` : `${text}.`), { reason: body.error });
}

/** @param {string} step @param {object} body */
const post = (step, body) => send(`/${step}`, { method: "POST", body: JSON.stringify(body) });

/** @returns {Promise<Offer[]>} */
export const offers = async () => (await send("")).providers ?? [];

/** @param {Offer} offer */
export async function leaveForProvider(offer, isFresh = localStorage.getItem(ASKS) !== null) {
  const target = new URL(offer.redirectUrl);
  if (target.origin + target.pathname !== location.origin + location.pathname) {
    throw new Error(`Single sign-on returns to ${offer.redirectUrl}. Open that, or change console.redirect_url.`);
  }
  const { url, flow } = await post("begin", { provider: offer.id, tenant: offer.tenant, fresh: isFresh });
  sessionStorage.setItem(PENDING, JSON.stringify({ offer, isFresh, flow, hash: location.hash }));
  location.assign(url);
}

/** Call it at start-up. Resolves to a token if the provider has redirected here. @returns {Promise<string | undefined>} */
export async function returnFromProvider() {
  const response = location.href;
  if (!new URLSearchParams(location.search).has("state")) return undefined;
  /** @type {Pending | null} */
  const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? "null");
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, "", location.pathname + (pending?.hash ?? ""));
  if (!pending) return undefined;
  try {
    const { token } = await post("finish", { flow: pending.flow, response });
    localStorage.removeItem(ASKS);
    return token;
  } catch (error) {
    const reason = error instanceof Refusal ? error.reason : "";
    if (reason === "notAllowed") localStorage.setItem(ASKS, "");
    if (reason !== "reauthenticate" || pending.isFresh) throw error;
    await leaveForProvider(pending.offer, true);
    return undefined;
  }
}

/** @param {string} token */
export function endSignOn(token) {
  localStorage.setItem(ASKS, "");
  return send("/end", { method: "POST", headers: { Authorization: `Bearer ${token}` } });
}
