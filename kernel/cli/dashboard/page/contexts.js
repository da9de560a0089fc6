// The view of all contexts, and the field that switches between them.
import { count, failure, h, plainTable, update } from "./dom.js";
import { headline, unreadable } from "./problems.js";
import { currentSection } from "./route.js";
/** @import { Client } from "./api.js" */
/** @import { Report } from "./problems.js" */
/** @typedef {{name: string} & (Report | {error: string})} Summary */

const WORKLOADS = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"];

/**
 * Returns the field that opens the same section of another context.
 * @param {string[]} names
 * @param {string} current Empty stands for all.
 */
export function switcher(names, current) {
  const option = (/** @type {string} */ name) => h("option", { value: name, selected: name === current }, name || "All contexts");
  const change = () => (location.hash = select.value && `${new URLSearchParams({ context: select.value, ...currentSection() })}`);
  /** @type {HTMLSelectElement} */
  const select = h("select", { "aria-label": "Context", change }, ["", ...names].map(option));
  return select;
}

/**
 * @param {Report | undefined} report
 * @param {string[]} resources
 */
function ready(report, resources) {
  const counts = resources.flatMap((resource) => report?.counts[resource] ?? []);
  const sum = (/** @type {"all" | "troubled"} */ field) => counts.reduce((total, one) => total + one[field], 0);
  return counts.length < resources.length ? "–" : `${count(sum("all") - sum("troubled"))} of ${count(sum("all"))} ready`;
}

/**
 * @param {string} name
 * @param {Report | undefined} report
 */
function row(name, report) {
  const [style, text] = report ? headline(report) : ["waiting", "No response yet"];
  const link = h("a", { href: `#${new URLSearchParams({ context: name })}` }, name);
  const scope = report?.namespace && h("span", { class: "quiet" }, ` in ${report.namespace}`);
  return [link, h("span", { class: `state ${style}` }, text), ready(report, ["nodes"]), [ready(report, WORKLOADS), scope], report?.server];
}

/**
 * @param {Client} client
 * @param {string[]} names
 */
export function allContexts(client, names) {
  const content = h("div");
  /** @type {Map<string, Report>} */
  const summaries = new Map();
  const show = (error = "") => {
    const rows = names.map((name) => row(name, summaries.get(name)));
    const errors = [...summaries].map(([name, one]) => one.verdict === "unreadable" && failure(`${name}: ${one.notChecked[0]}`));
    update(content, plainTable(["CLUSTER", "STATE", "NODES", "WORKLOADS", "SERVER"], rows, "STATE"), errors, error && failure(error));
  };
  const take = (/** @type {Summary} */ summary) => {
    summaries.set(summary.name, "error" in summary ? unreadable(summary.error) : summary);
    show();
  };
  const fail = (/** @type {string} */ error) => {
    summaries.clear();
    show(error);
  };
  show();
  client.reports("summaries", {}, take, fail);
  return [h("h1", {}, "All contexts"), content];
}
