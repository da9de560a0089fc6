// The capacity of the cluster or of a node, beside its use and the requests of pods.
import { count, h, plural, quiet, size, update } from "./dom.js";
/** @import { Report } from "./problems.js" */
/** @import { View } from "./route.js" */
/** @typedef {{cpu: number, memory: number, pods: number}} Resources Millicores, bytes and a number. */
/** @typedef {{used: Resources, nodes: number}} Use Of the nodes that have answered. */

/** Time between two requests for the use. Milliseconds. */
const INTERVAL = 10000;

/** @param {number} millis */
const cores = (millis) => (millis < 1000 ? `${millis}m` : plural(Number((millis / 1000).toFixed(1)), "core"));

/**
 * @param {string} title
 * @param {number} total
 * @param {(amount: number) => string} format
 * @param {Record<string, number | undefined>} amounts By their labels; undefined if unknown.
 */
function card(title, total, format, amounts) {
  const bars = Object.entries(amounts).flatMap(([label, amount]) => {
    const percent = Math.round(((amount ?? 0) / (total || 1)) * 100);
    const level = percent >= 95 ? "wrong" : percent >= 80 && "waiting";
    return [
      h("span", { class: "quiet" }, label),
      h("progress", { class: level, max: "100", value: `${percent}`, "aria-label": `${title} ${label}` }),
      h("span", {}, amount === undefined ? "–" : format(amount)),
      h("b", {}, amount !== undefined && `${percent}%`),
    ];
  });
  const caption = h("figcaption", {}, h("strong", {}, title), h("span", { class: "quiet end" }, `of ${format(total)}`));
  return h("figure", {}, caption, h("div", { class: "bars" }, bars));
}

/**
 * Returns the section, and the function that gives it the reports of the view.
 * @param {View} view
 * @param {string} node Empty stands for all.
 */
export function capacity(view, node) {
  const element = h("section", { class: "capacity", "aria-label": "Capacity" });
  /** @type {{report?: Report, use?: Use, error?: string}} */
  const state = {};
  const show = (/** @type {typeof state} */ change) => {
    const { report, use, error } = Object.assign(state, change);
    const [nodes, requested] = [report?.counts.nodes, report?.counts.pods?.resources];
    if (!nodes) return update(element, requested && quiet("The capacity is unknown, since the nodes cannot be read."));
    const used = use?.nodes ? use.used : undefined;
    const cards = [
      card("Processor", nodes.resources.cpu, cores, { used: used?.cpu, requested: requested?.cpu }),
      card("Memory", nodes.resources.memory, size, { used: used?.memory, requested: requested?.memory }),
      card("Pods", nodes.resources.pods, count, { scheduled: requested?.pods }),
    ];
    const notes = [
      report?.namespace && `Requests and pods are those in ${report.namespace}.`,
      use && use.nodes < nodes.all && `The use of ${plural(nodes.all - use.nodes, "node")} is unknown.`,
      error && `The use is unknown. ${error}`,
    ].filter(Boolean);
    update(element, h("div", { class: "charts" }, cards), notes.length > 0 && quiet(notes.join(" ")));
  };
  const showUse = (/** @type {Use} */ use) => show({ use, error: "" });
  view.client.poll("used", { node }, INTERVAL, showUse, (error) => show({ use: undefined, error }));
  return { element, show: (/** @type {Report} */ report) => show({ report }) };
}
