// Renders the cluster overview.

/** @import { Balance, Cluster, ClusterNode, Database, DataCenterPeer, Diagnosis, Health, Repartition, Rewind, SlowRequest } from "./types.d.ts" */
import { action } from "./dialogs.js";
import { actions, badge, byId, element, fact, update } from "./dom.js";
import { duration, integer, MISSING, percent, rate, size, words } from "./format.js";

const SLOT_COUNT = 1 << 20;
/** The number of `.colour-N` classes in style.css. */
const COLOURS = 6;
const SLOW_REQUESTS_MAX = 10;

/** @param {{ from: number, until: number }} range */
const slots = ({ from, until }) => `${from}–${until - 1}`;

/** @param {number[]} values */
const sum = (values) => values.reduce((total, value) => total + value, 0);

/** @param {Diagnosis} diagnosis */
function explain({ code, detail, remedy }) {
  return [element("code", "", code), ` ${detail}`, ...(remedy ? [element("small", "", `Fix: ${remedy}`)] : [])];
}

/** @param {Health} health */
function healthCard({ verdict, reason, meaning, code }) {
  const tone = verdict === "HEALTHY" ? "good" : ["PROGRESSING", "PAUSED"].includes(verdict) ? "busy" : "bad";
  return [
    element(
      "p",
      "headline",
      badge(verdict, tone),
      element("strong", "", reason),
      code ? element("code", "", code) : "",
    ),
    element("p", "muted", meaning),
  ];
}

/** @param {Cluster} cluster */
function totals({ health, nodes, partitions }) {
  const summaries = nodes.flatMap(({ summary }) => summary ?? []);
  const missing = nodes.length - summaries.length;
  const note = missing > 0 ? `Excludes ${missing} ${missing === 1 ? "node" : "nodes"}` : "";
  return [
    fact("Nodes serving", `${health.serving} of ${health.replicas}`),
    fact("Sessions", integer(sum(summaries.map(({ sessions }) => sessions))), note),
    fact("Messages/s", rate(sum(summaries.map(({ messagesPerSecond }) => messagesPerSecond))), note),
    fact("Partitions", integer(partitions.length)),
  ];
}

/**
 * Lists each problem once, with the nodes that report it.
 * @param {ClusterNode[]} nodes
 * @param {"problems" | "capacity"} kind
 */
function problems(nodes, kind) {
  /** @type {Map<string, { problem: Diagnosis, names: string[] }>} */
  const groups = new Map();
  const silent = { code: "TIM-N104", detail: "not responding", remedy: "run tim status, which shows the cause" };
  for (const { name, state, summary } of nodes) {
    for (const problem of state === "unreachable" && kind === "problems" ? [silent] : (summary?.[kind] ?? [])) {
      const key = `${problem.code} ${problem.detail}`;
      groups.set(key, { problem, names: [...(groups.get(key)?.names ?? []), name] });
    }
  }
  return [...groups.values()].map(({ problem, names }) =>
    element("li", "", element("strong", "", names.join(", ")), " ", ...explain(problem)),
  );
}

/** @param {ClusterNode} node */
function nodeRow({ name, state, leader, summary }) {
  const tone = state === "serving" ? "good" : ["joining", "draining"].includes(state) ? "busy" : "bad";
  return element(
    "tr",
    "",
    element("th", "", name, ...(leader ? [element("small", "", "Raft leader")] : [])),
    element("td", "", badge(words(state), tone)),
    element("td", "", summary?.version ?? MISSING),
    element("td", "number", summary ? integer(summary.sessions) : MISSING),
    element("td", "number", summary ? rate(summary.messagesPerSecond) : MISSING),
  );
}

/**
 * @param {Cluster} cluster
 * @param {string} database
 */
function colour({ databases }, database) {
  return `colour-${databases.findIndex(({ name }) => name === database) % COLOURS}`;
}

/**
 * Draws the partitions to scale, and underlines the slots that are moving.
 * @param {Cluster} cluster
 */
function slotMap(cluster) {
  /** @type {(range: { from: number, until: number }, className: string, label: string) => HTMLElement} */
  const segment = (range, className, label) => {
    // A narrow segment has no room for a label.
    const drawn = element("div", className, range.until - range.from < SLOT_COUNT / 12 ? "" : label);
    drawn.title = `${label}: ${slots(range)}`;
    drawn.style.left = `${(100 * range.from) / SLOT_COUNT}%`;
    drawn.style.width = `${(100 * (range.until - range.from)) / SLOT_COUNT}%`;
    return drawn;
  };
  const { partitions, repartition } = cluster;
  const segments = partitions.map((range) => segment(range, colour(cluster, range.database), range.database));
  const strips = [element("div", "strip", ...segments)];
  if (repartition?.running) {
    const { source, target } = repartition;
    strips.push(element("div", "strip moving", segment(repartition, colour(cluster, target), `${source} → ${target}`)));
  }
  return strips;
}

/**
 * @param {Cluster} cluster
 * @param {Database} database
 */
function databaseRow(cluster, { name, engine, reachable, sizeBytes }) {
  const ranges = cluster.partitions.filter(({ database }) => database === name);
  const status = reachable ? engine : badge("Unreachable", "bad");
  return element(
    "tr",
    "",
    element("th", "", element("span", `swatch ${colour(cluster, name)}`), name, element("small", "", status)),
    element("td", "", ...(ranges.length > 0 ? ranges.map((range) => element("div", "", slots(range))) : ["None"])),
    element("td", "number", percent(sum(ranges.map(({ from, until }) => until - from)) / SLOT_COUNT)),
    element("td", "number", sizeBytes === null ? MISSING : size(sizeBytes)),
  );
}

/** @param {Repartition} repartition */
function progress(repartition) {
  const { rowsCopied, rowsEstimated, rowsPerSecond, rowsPerSecondLimit, etaSeconds, rollbackSeconds } = repartition;
  const bar = element("progress", "");
  bar.max = 100;
  bar.value = repartition.copiedPercent;
  bar.setAttribute("aria-labelledby", "repartition-title");
  const estimate = rowsEstimated > rowsCopied ? ` of about ${integer(rowsEstimated)}` : "";
  const limit = rowsPerSecondLimit === null ? "" : ` (limit ${integer(rowsPerSecondLimit)})`;
  const facts = [
    fact("Copied", `${repartition.copiedPercent}%`),
    fact("Rows copied", integer(rowsCopied) + estimate),
    fact("Rows per second", integer(rowsPerSecond) + limit),
  ];
  if (etaSeconds !== null) facts.push(fact("Copy ETA", duration(etaSeconds)));
  if (rollbackSeconds !== null) facts.push(fact("Rollback window closes in", duration(rollbackSeconds)));
  return [bar, element("dl", "facts", ...facts)];
}

/** @param {Repartition | null} repartition */
function repartitionCard(repartition) {
  if (!repartition) return [element("p", "muted", "No repartition is running.")];
  const { id, operation, phase, running, paused, source, target, cause } = repartition;
  const tone = phase === "failed" ? "bad" : phase === "succeeded" ? "good" : "busy";
  const headline = element(
    "p",
    "headline",
    badge(words(phase), tone),
    ...(running && paused ? [badge("Paused", "busy")] : []),
    element("span", "", `${words(operation)}: slots ${slots(repartition)} from ${source} to ${target}`),
    element("span", "muted", id),
  );
  return [
    headline,
    ...(running ? progress(repartition) : []),
    ...(phase === "readyToCutOver" ? [element("p", "", "Waiting for approval of the cutover.")] : []),
    ...(cause ? [element("p", "cause", ...explain(cause))] : []),
  ];
}

/**
 * @param {Cluster} cluster
 * @param {NonNullable<Balance["plan"]>} plan
 */
function balancePlan(cluster, { id, bytes, seconds, moves, layout }) {
  const partitions = layout.map((range, index) => ({ ...range, until: layout[index + 1]?.from ?? SLOT_COUNT }));
  const picture = element("div", "", ...slotMap({ ...cluster, partitions, repartition: null }));
  // The list of moves has the same information.
  picture.setAttribute("aria-hidden", "true");
  const listed = moves.map((move) =>
    element("li", "", `${move.source} → ${move.target}: slots ${slots(move)}, ${size(move.bytes)}`),
  );
  const summary = `${id} moves about ${size(bytes)} in about ${duration(seconds)}, and results in this slot map:`;
  return [element("p", "", summary), picture, element("ul", "", ...listed)];
}

/**
 * @param {Cluster} cluster
 * @param {Balance} balance
 */
function balanceCard(cluster, { state, message, databases = [], plan }) {
  const tone = state === "Balanced" ? "good" : ["Halted", "Uneven"].includes(state) ? "bad" : "busy";
  const shares = databases.map((database) => {
    const planned = database.plannedPercent === undefined ? "" : ` → ${database.plannedPercent}%`;
    const forecast =
      database.daysUntilFull === undefined ? "" : `. Days until full: ${integer(database.daysUntilFull)}`;
    // Unlike the slot map's size, this is an estimate without free space, and it ignores changes below 1 MiB.
    const rows = database.bytes < 2 ** 20 ? "under 1 MiB" : `about ${size(database.bytes)}`;
    const note = `Rows at the last sample: ${rows}, target ${database.targetPercent}%${forecast}`;
    return fact(database.name, `${database.percent}%${planned}`, note);
  });
  return [
    element("p", "headline", badge(words(state), tone), element("span", "", message)),
    element("dl", "facts", ...shares),
    ...(plan ? balancePlan(cluster, plan) : []),
  ];
}

/** @param {Rewind} rewind */
function rewindCard({ epoch, closed, cause }) {
  const acknowledge = action("Acknowledge", "POST /cluster/rewind/acknowledge", {
    title: "Accept the losses of this rewind?",
    warning: "The nodes delete the friendships, memberships and files of lost accounts. This cannot be undone.",
    body: () => ({ epoch }),
    done: "The rewind is acknowledged.",
  });
  // Otherwise `update` could keep the button of an earlier rewind.
  if (acknowledge) acknowledge.dataset.epoch = String(epoch);
  return element("div", "stack", element("p", "", ...explain(cause)), actions(closed ? "" : acknowledge));
}

/** @param {DataCenterPeer} peer */
function dataCenterItem({ name, state, owed, cause }) {
  const status = badge(words(state), state === "InSync" ? "good" : state === "Unreachable" ? "bad" : "busy");
  const backlog = ` Unconfirmed changes: ${integer(owed)}. `;
  return element("li", "", element("strong", "", name), " ", status, backlog, ...(cause ? explain(cause) : []));
}

/** @type {(name: string, detail: string) => string} */
const qualified = (name, detail) => (detail ? `${name} (${detail})` : name);

/** @param {SlowRequest & { node: string }} request */
function slowRequestItem({ node, name, detail, ageSeconds, durationMilliseconds, error, traceId, messageId, waits }) {
  // Whole minutes, because a changed item is replaced, which clears a selected trace ID.
  const age = ageSeconds < 60 ? "in the last minute" : `${integer(Math.floor(ageSeconds / 60))} min ago`;
  const causes = waits.map((wait) => `${qualified(wait.cause, wait.place)} ${integer(wait.durationMilliseconds)} ms`);
  const ids = [traceId && `Trace ${traceId}`, messageId && `Message ${messageId}`].filter(Boolean);
  return element(
    "li",
    "",
    element("strong", "", node),
    ` ${qualified(name, detail)}, ${age}: ${integer(durationMilliseconds)} ms `,
    ...(error ? [badge(error, "bad")] : []),
    ...(causes.length > 0 ? [element("small", "", `Waited for ${causes.join(", ")}`)] : []),
    ...(ids.length > 0 ? [element("small", "", ids.join(" · "))] : []),
  );
}

/**
 * Lists the newest slow and failed requests of all nodes.
 * @param {ClusterNode[]} nodes
 */
function slowRequests(nodes) {
  const requests = nodes.flatMap(({ name, summary }) =>
    (summary?.slowRequests ?? []).map((request) => ({ ...request, node: name })),
  );
  requests.sort((a, b) => a.ageSeconds - b.ageSeconds);
  return requests.slice(0, SLOW_REQUESTS_MAX).map(slowRequestItem);
}

/** @param {Diagnosis[]} advice */
const items = (advice) => advice.map((one) => element("li", "", ...explain(one)));

/**
 * Fills a card that is hidden while it is empty.
 * @param {string} id
 * @param {HTMLElement[]} children
 */
function updateCard(id, children) {
  byId(`${id}-card`).hidden = children.length === 0;
  update(id, children);
}

/** @param {Cluster} cluster */
export function render(cluster) {
  const nodes = [...cluster.nodes].sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  const databases = cluster.databases.map((database) => databaseRow(cluster, database));
  updateCard("problems", problems(nodes, "problems"));
  updateCard("capacity", problems(nodes, "capacity"));
  updateCard("slow", slowRequests(nodes));
  updateCard("advice", items(cluster.advice));
  updateCard("rewind", cluster.rewind ? [rewindCard(cluster.rewind)] : []);
  updateCard("balance", cluster.balance ? balanceCard(cluster, cluster.balance) : []);
  updateCard("centres", cluster.dataCenter?.peers.map(dataCenterItem) ?? []);
  update("health", healthCard(cluster.health));
  update("totals", totals(cluster));
  update("repartition", repartitionCard(cluster.repartition));
  update("nodes", nodes.map(nodeRow));
  update("slots", slotMap(cluster));
  update("databases", databases);
}
