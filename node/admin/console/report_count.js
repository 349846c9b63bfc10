// The number of open reports, on their tab and on the overview.

import { call, may } from "./api.js";
import { badge, byId, link, update } from "./dom.js";
import { integer } from "./format.js";
import { poll } from "./overview.js";

const INTERVAL_MS = 15_000;

/** @param {{ open: number, more: boolean }} count */
function show({ open, more }) {
  const number = `${integer(open)}${more ? "+" : ""}`;
  const tab = document.querySelector("nav a[href='#reports']");
  tab?.replaceChildren("Reports", ...(open > 0 ? [" ", badge(number, "bad")] : []));
  byId("open-reports").hidden = open === 0;
  update("open-reports", [link("#reports", `${number} ${open === 1 ? "report is" : "reports are"} open`)]);
}

/** @param {AbortSignal} signal */
export function showReportCount(signal) {
  byId("open-reports").hidden = true;
  // After an error, the last count stays. The overview and the list of reports show the cause.
  if (may("GET /reports/count"))
    poll(
      signal,
      INTERVAL_MS,
      () => call("GET /reports/count"),
      show,
      () => {},
    );
}
