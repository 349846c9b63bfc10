// Draws the last hour of message rate and latency.

/** @import { Point, Traffic } from "./types.d.ts" */
import { element, update } from "./dom.js";
import { duration, MISSING, rate } from "./format.js";

/** @typedef {{ name: string, key: keyof Point, tone: string }} Series */

/** @type {(tag: string, attributes: Record<string, string>, ...children: Node[]) => SVGElement} */
function shape(tag, attributes, ...children) {
  const created = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) created.setAttribute(name, value);
  created.append(...children);
  return created;
}

/**
 * Rounds up to 1, 2 or 5 times a power of ten.
 * @param {number} peak
 */
function scaleFor(peak) {
  const power = 10 ** Math.floor(Math.log10(Math.max(peak, 1)));
  return power * ([1, 2, 5].find((step) => step * power >= peak) ?? 10);
}

/**
 * Returns a path in a box of 100 by 100. A missing value leaves a gap, and a lone one is a dot.
 * @type {(values: (number | null)[], scale: number) => string}
 */
function line(values, scale) {
  const steps = values.map((value, index) => {
    if (value === null) return "";
    const place = `${(100 * index) / Math.max(values.length - 1, 1)} ${100 - (100 * value) / scale}`;
    return typeof values[index - 1] === "number" ? `L${place}` : `M${place}h0`;
  });
  return steps.join("");
}

/** @type {(traffic: Traffic, unit: string, series: Series[]) => HTMLElement} */
function graph({ points, intervalSeconds, missingNodes }, unit, series) {
  if (points.length === 0) return element("p", "muted", "The first values appear in a few seconds.");
  const lines = series.map((one) => {
    const values = points.map((point) => point[one.key]);
    const known = values.filter((value) => value !== null);
    return { ...one, values, peak: known.length > 0 ? Math.max(...known) : null };
  });
  const scale = scaleFor(Math.max(...lines.map(({ peak }) => peak ?? 0)));
  /** @param {number | null | undefined} value */
  const text = (value) => (typeof value === "number" ? rate(value) + unit : MISSING);
  const paths = lines.map(({ values, tone }) => shape("path", { class: tone, d: line(values, scale) }));
  const legend = lines.map(({ name, values, peak, tone }) =>
    element("span", tone, `${name} ${text(values.at(-1))}, peak ${text(peak)}`),
  );
  const span = duration(points.length * intervalSeconds).replace(/ 0 \w+$/, "");
  return element(
    "div",
    "graph",
    element("small", "", text(scale)),
    // The legend has the figures as text.
    shape("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, ...paths),
    element("p", "muted", element("span", "", `${span} ago`), "now"),
    element("p", "", ...legend),
    missingNodes.length > 0 ? element("p", "bad", `Excludes ${missingNodes.join(", ")}`) : "",
  );
}

/** @param {Traffic} traffic */
export function renderGraphs(traffic) {
  update("rate", [graph(traffic, "/s", [{ name: "Rate", key: "messagesPerSecond", tone: "busy" }])]);
  update("latency", [
    graph(traffic, " ms", [
      { name: "p99", key: "p99Millis", tone: "busy" },
      { name: "Median (dotted)", key: "medianMillis", tone: "good" },
    ]),
  ]);
}
