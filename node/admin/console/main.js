// Signs in and polls the cluster overview.

/** @import { Cluster } from "./types.d.ts" */
import { byId, element, update } from "./dom.js";
import { clear, render } from "./view.js";

const POLL_INTERVAL_MS = 2000;
/** Longer than the 2 s that the node waits for its peers. */
const REQUEST_TIMEOUT_MS = 5000;

const tokenField = /** @type {HTMLInputElement} */ (byId("token"));

/**
 * The signed-in state. A response that belongs to an earlier session is dropped.
 * @typedef {{ token: string, updated: Date | null }} Session
 * @type {Session | null}
 */
let session = null;

/**
 * @param {string} token
 * @returns {Promise<{ cluster: Cluster } | { error: string, rejected: boolean }>}
 */
async function fetchCluster(token) {
  try {
    const response = await fetch("api/v1/cluster", {
      headers: { Authorization: `Bearer ${token}` },
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    });
    if (response.ok) return { cluster: await response.json() };
    // A proxy's error page is not JSON.
    /** @type {{ code?: string, detail?: string, remedy?: string } | null} */
    const problem = await response.json().catch(() => null);
    // The API's own remedy for this status is about the request header.
    const remedy = response.status === 401 ? "enter a current admin token of this cluster" : problem?.remedy;
    return {
      error: problem?.code ? `${problem.code} ${problem.detail}. Fix: ${remedy}.` : `HTTP ${response.status}.`,
      // Polling with a wrong token would use up this address's rate limit.
      rejected: [401, 403, 429].includes(response.status),
    };
  } catch {
    return { error: "The node is not responding. Check the connection or open another node.", rejected: false };
  }
}

/** @param {string} text */
function setAlert(text) {
  update("alert", text ? [element("p", "", text)] : []);
}

/** @param {boolean} signedIn */
function showView(signedIn) {
  byId("sign-in").hidden = signedIn;
  byId("cluster").hidden = !signedIn;
  byId("sign-out").hidden = !signedIn;
}

/** @param {string} reason */
function signOut(reason) {
  session = null;
  clear();
  byId("updated").textContent = "";
  setAlert(reason);
  showView(false);
  tokenField.focus();
}

/** @param {Session} own */
async function poll(own) {
  while (session === own) {
    const result = await fetchCluster(own.token);
    if (session !== own) return;
    if ("cluster" in result) {
      const { cluster } = result;
      own.updated = new Date();
      render(cluster);
      const time = own.updated.toLocaleTimeString();
      byId("updated").textContent = `${cluster.clusterId} · served by ${cluster.servedBy} · updated ${time}`;
      setAlert("");
      showView(true);
    } else if (result.rejected || !own.updated) {
      signOut(`${own.updated ? "Signed out" : "Sign-in failed"}. ${result.error}`);
    } else {
      setAlert(`Stale: last updated ${own.updated.toLocaleString()}. ${result.error} Retrying.`);
    }
    byId("cluster").classList.toggle("stale", "error" in result);
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  }
}

byId("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  const token = tokenField.value.trim();
  tokenField.value = "";
  if (!/^[!-~]+$/.test(token)) {
    signOut("Sign-in failed. A token has only ASCII characters and no spaces. Copy it again.");
    return;
  }
  setAlert("");
  session = { token, updated: null };
  poll(session);
});
byId("sign-out").addEventListener("click", () => signOut(""));
byId("not-started").remove();
signOut("");
