// Charts of the processor time and memory of a node or pod. The cluster keeps no history, so they begin when the view opens.
import { count, h, quiet, size, update } from "./dom.js";
/** @import { View } from "./route.js" */
/** @typedef {{atMs: number, cpuMicros: number | null, memoryBytes: number | null, asleep: boolean}} Sample */
/** @typedef {[atMs: number, value: number]} Point */

/** Time between two samples, and the longest time that a chart shows. Milliseconds. */
const INTERVAL = 2000;
const WINDOW = 300000;

/**
 * @param {string} tag
 * @param {Record<string, string>} attributes
 */
function svg(tag, attributes) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

/**
 * @param {string} title
 * @param {Point[]} points
 * @param {(value: number) => string} format
 */
function chart(title, points, format) {
  const last = points.at(-1);
  const picture = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" });
  if (!last) return h("figure", {}, h("figcaption", {}, `${title} `, h("strong", {}, "–")), picture);
  const peak = Math.max(...points.map(([, value]) => value));
  const span = Math.max(last[0] - points[0][0], 30000);
  const x = (/** @type {number} */ at) => 100 - ((last[0] - at) / span) * 100;
  const line = points.map(([at, value]) => `${x(at)},${100 - (value / (peak || 1)) * 85}`).join(" ");
  picture.append(svg("polygon", { points: `${x(points[0][0])},100 ${line} 100,100` }), svg("polyline", { points: line }));
  const note = h("span", { class: "quiet end" }, `peak ${format(peak)} in ${Math.round(span / 1000)}s`);
  return h("figure", {}, h("figcaption", {}, `${title} `, h("strong", {}, format(last[1])), note), picture);
}

/**
 * @param {View} view
 * @param {string} node
 * @param {string | null} pod The UID of a pod on that node.
 */
export function charts(view, node, pod) {
  const element = h("div", { class: "charts" });
  /** @type {Sample[]} */
  let samples = [];
  const show = (/** @type {Sample | null} */ sample) => {
    if (!sample) return update(element, quiet("No container runs, so there is no usage."));
    samples = [...samples.filter(({ atMs }) => atMs < sample.atMs && atMs >= sample.atMs - WINDOW), sample];
    /** @type {[Point[], Point[]]} */
    const [cpu, memory] = [[], []];
    samples.forEach(({ atMs, cpuMicros, memoryBytes }, index) => {
      if (memoryBytes !== null) memory.push([atMs, memoryBytes]);
      const before = samples[index - 1];
      if (!before || before.cpuMicros === null || cpuMicros === null) return;
      // The counter of a container that was restarted has begun again.
      cpu.push([atMs, Math.max(0, cpuMicros - before.cpuMicros) / (atMs - before.atMs)]);
    });
    const title = sample.asleep ? "Memory (asleep)" : "Memory";
    update(element, chart("Processor", cpu, (millicores) => `${count(Math.ceil(millicores))}m`), chart(title, memory, size));
  };
  view.client.poll("usage", { node, pod }, INTERVAL, show, (error) => update(element, quiet(`No charts. ${error}`)));
  return element;
}
