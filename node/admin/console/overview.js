// Polls the cluster overview while it is shown.

import { call, describe } from "./api.js";
import { byId, element, setAlert, update } from "./dom.js";
import { renderGraphs } from "./graphs.js";
import { render } from "./view.js";

const CLUSTER_INTERVAL_MS = 2000;
const TRAFFIC_INTERVAL_MS = 5000;
/** Longer than the 2 s that the node waits for its peers. */
const timeoutMs = 5000;

/** @type {<Result>(signal: AbortSignal, intervalMs: number, load: () => Promise<Result>, show: (result: Result) => void, fail: (reason: string) => void) => Promise<void>} */
export async function poll(signal, intervalMs, load, show, fail) {
  while (!signal.aborted) {
    await load().then(
      (result) => signal.aborted || show(result),
      (error) => signal.aborted || fail(describe(error)),
    );
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
  }
}

/** @param {AbortSignal} signal */
export function showOverview(signal) {
  const container = byId("cluster");
  let staleness = "";
  signal.addEventListener("abort", () => container.toggleAttribute("hidden", true));
  poll(
    signal,
    CLUSTER_INTERVAL_MS,
    () => call("GET /cluster", {}, { timeoutMs }),
    (cluster) => {
      const now = new Date();
      staleness = `Stale: last updated ${now.toLocaleString()}. `;
      render(cluster);
      byId("updated").textContent =
        `${cluster.clusterId} · served by ${cluster.servedBy} · updated ${now.toLocaleTimeString()}`;
      setAlert("");
      Object.assign(container, { hidden: false, className: "" });
    },
    (reason) => {
      setAlert(`${staleness}${reason} Retrying.`);
      container.className = "stale";
    },
  );
  poll(
    signal,
    TRAFFIC_INTERVAL_MS,
    () => call("GET /cluster/traffic", {}, { timeoutMs }),
    renderGraphs,
    (reason) => {
      if (container.className !== "stale")
        for (const id of ["rate", "latency"]) update(id, [element("p", "muted", reason)]);
    },
  );
}
