// The signed-in token, and its calls of the admin API.

/** @import { Parameters, Permissions, Routes } from "./types.d.ts" */

/** Longer than the default of `admin.request_timeout_millis`, whose error says more. */
const TIMEOUT_MS = 20_000;

/**
 * Replaces the API's remedies that are about requests.
 * @type {Record<string, string>}
 */
const REMEDIES = {
  "TIM-A104": "correct that value",
  "TIM-A105": "use Find on the page Accounts",
  "TIM-A120": "use Find on the page Rooms",
  "TIM-A121": "check the current state, which another person may have changed",
  "TIM-A155": "show the resolved reports, and choose Change decision to overrule it",
};
const NAMES_A_ROUTE = /\/api\/v1|\b(GET|PUT|POST|PATCH|DELETE) \//;

/** @type {{ token: string, permissions?: Permissions, onRejected?: (reason: string) => void } | undefined} */
let session;

export class ApiError extends Error {
  /** 0 without a response. */
  status = 0;
}

/** @param {unknown} error */
export const describe = (error) => (error instanceof Error ? error.message : String(error));

/** @param {unknown} error */
export const isNotFound = (error) => error instanceof ApiError && error.status === 404;

export const permissions = () => session?.permissions;

/** @param {keyof Routes} route */
export const may = (route) => permissions()?.routes.includes(route) ?? false;

/**
 * @param {string} token
 * @param {(reason: string) => void} onRejected Called if the token is revoked later.
 */
export async function openSession(token, onRejected) {
  session = { token };
  const permissions = await call("GET /permissions");
  session = { token, permissions, onRejected };
  return permissions;
}

export function closeSession() {
  session = undefined;
}

/**
 * @param {string} template
 * @param {Parameters} parameters
 */
function urlOf(template, parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null);
  const query = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  const path = template.replace(/{(\w+)}/g, (_, name) => {
    const value = query.get(name) ?? "";
    query.delete(name);
    // Users choose some IDs. A browser resolves dots even if they are encoded, which would select another route.
    if (/^\.{0,2}$/.test(value))
      throw new Error(`A browser cannot send the ${name} ID "${value}". Use curl --path-as-is.`);
    return encodeURIComponent(value);
  });
  return `api/v1${path}${query.size > 0 ? `?${query}` : ""}`;
}

/** @type {(problem: { code: string, detail: string, remedy: string }, status: number, token: string) => string} */
function explain({ code, detail, remedy }, status, token) {
  // The API's own remedy for this status is about the request header.
  const again = token.startsWith("tim-console-") ? "sign in again" : "enter a current admin token of this cluster";
  const fix = status === 401 ? again : (REMEDIES[code] ?? remedy);
  return NAMES_A_ROUTE.test(fix) ? `${code} ${detail}.` : `${code} ${detail}. Fix: ${fix}.`;
}

/**
 * @template {keyof Routes} Route
 * @param {Route} route
 * @param {Parameters} [parameters]
 * @param {{ body?: object, timeoutMs?: number }} [options]
 * @returns {Promise<Routes[Route]>}
 */
export async function call(route, parameters = {}, { body, timeoutMs = TIMEOUT_MS } = {}) {
  const own = session;
  if (!own) throw new ApiError("You have signed out.");
  const [method, template = ""] = route.split(" ");
  const outcome = method === "GET" ? "" : " The change may have been made.";
  const response = await fetch(urlOf(template, parameters), {
    method,
    headers: { Authorization: `Bearer ${own.token}`, ...(body && { "Content-Type": "application/json" }) },
    body: body && JSON.stringify(body),
    cache: "no-store",
    signal: AbortSignal.timeout(timeoutMs),
  }).catch(() => {
    throw new ApiError(`The node is not responding. Check the connection or open another node.${outcome}`);
  });
  const isFile = response.ok && response.headers.get("Content-Type") === "application/octet-stream";
  // A proxy's error page is not JSON.
  const content = await (isFile ? response.blob() : response.json()).catch(() => null);
  if (session !== own) throw new ApiError("You have signed out.");
  const { ok, status } = response;
  if (ok && (content || status === 204)) return content;
  const reason = content?.code
    ? explain(content, status, own.token)
    : `Unexpected response (HTTP ${status}).${outcome}`;
  // Polling with a wrong token would use up this address's rate limit.
  if (status === 401 || (route === "GET /cluster" && [403, 429].includes(status))) own.onRejected?.(reason);
  throw Object.assign(new ApiError(reason), { status });
}
