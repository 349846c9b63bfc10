// The server that delivered this page: its addresses, its settings, its version of the page, and its rewinds.

import { button, byId } from "./dom.js";
import { t, translateDocument } from "./i18n.js";
import { currentLogin, dropProviderTokens, pendingSignOn, savedAbout } from "./storage.js";

/** @typedef {{registration: boolean, invitationCode?: boolean, federation?: boolean, nonFriendMessages?: boolean, eraseOthersMessages: boolean, burnUnmarkedMessages?: boolean, selfDeletion?: boolean, privateContacts?: boolean, assignedReach?: boolean, virtualRooms?: boolean, nodes: {name: string, mark: number}[], page?: string, providers?: import("@timcluster/client").SignOnProvider[]}} About */

/** Relative to the page, so that it works under a proxy's path prefix. */
export const socketUrl = new URL("tim", location.href).href.replace(/^http/, "ws");

/** Returns the domain that a cluster advertises, or else its ID. @param {{id?: string, clientUrl?: string}} cluster */
export const hostName = ({ id = "", clientUrl = "" }) => (URL.canParse(clientUrl) && new URL(clientUrl).host) || id;

const RETRY_MS = 5000;

/** Notifications and the installed app open the page without its tenant, so it defaults to that of the stored login. */
function findTenant() {
  const page = new URL(location.href);
  const saved = currentLogin()?.tenant;
  if (saved && !page.searchParams.has("tenant") && !pendingSignOn.get()) {
    page.searchParams.set("tenant", saved);
    history.replaceState(null, "", page);
  }
  return page.searchParams.get("tenant") ?? "";
}

dropProviderTokens();
/** The tenant's domain. */
export const tenant = findTenant();

/** @returns {Promise<About | undefined>} */
async function fetchAbout(timeoutMs = 10_000) {
  const url = tenant ? `chat/about?${new URLSearchParams({ tenant })}` : "chat/about";
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(timeoutMs) });
    return response.ok ? await response.json() : undefined;
  } catch {
    return undefined;
  }
}

/** Without a stored login, the page can only wait for the server. @returns {Promise<About>} */
async function firstAbout() {
  const saved = savedAbout.get();
  if (saved) return (await fetchAbout(RETRY_MS)) ?? saved;
  for (;;) {
    const found = await fetchAbout();
    if (found) return found;
    byId("not-started").textContent = t`The server is not responding. Retrying…`;
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

// The page is visible while it waits for the server, and no module that imports this one runs until then.
translateDocument();
export const about = await firstAbout();

/** Whether users may burn, revoke as a room's leader, and dissolve a room. */
export const mayEraseOthers = about.eraseOthersMessages;

/** The others are for apps only. */
export const providers = (about.providers ?? []).filter(({ redirectUrl }) => redirectUrl);

export const hideRewind = () => byId("rewind").replaceChildren();

export function showRewind() {
  const text = t`The server may have gone back to an earlier state. Recent messages may be lost.`;
  byId("rewind").replaceChildren(text, " ", button(t`Dismiss`, hideRewind));
}

/**
 * Call this after each login, because an upgrade ends every connection. It offers a reload if the server has another
 * version of the page, and returns the name of the client's node.
 * @param {string | undefined} mark The node's number in the login response.
 */
export async function checkServer(mark) {
  const { page, nodes = [] } = (await fetchAbout()) ?? {};
  const banner = byId("other-version");
  if (about.page && page && page !== about.page && !banner.hasChildNodes()) {
    // Reloading automatically would interrupt the user.
    const reload = button(t`Reload`, () => location.reload());
    banner.append(t`A new version of this page is available.`, " ", reload);
  }
  return nodes.find((node) => String(node.mark) === mark)?.name ?? t`a node`;
}

/** @param {import("@timcluster/client").SignOnProvider} provider */
export const labelOf = ({ id, label }) => label || (providers.length > 1 ? id : t`single sign-on`);

/** @param {string} id */
export const findProvider = (id) => providers.find((each) => each.id === id);
