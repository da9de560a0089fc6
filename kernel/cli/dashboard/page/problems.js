// Shows the reports of `kernel/cli/health`, which has all rules.
import { age, count, h } from "./dom.js";
import { link, resourceOf } from "./route.js";
/** @import { Problem, Reference } from "./api.js" */
/** @import { Resources } from "./capacity.js" */
/** @import { View } from "./route.js" */
/** @typedef {{problem: Problem, pod: string, pods: number}} Cause The problem of one of the pods that have its reason. */
/** @typedef {Reference & {own: Problem | null, causes: Cause[]}} Finding A server has no `apiVersion`. */
/**
 * @typedef {object} Report
 * @property {"unreadable" | "loading" | "problems" | "inProgress" | "incomplete" | "healthy"} verdict
 * @property {Finding[]} problems The first ones, as in `inProgress`; `totals` counts all.
 * @property {Finding[]} inProgress
 * @property {{problems: number, inProgress: number}} totals
 * @property {string[]} notChecked
 * @property {Record<string, {all: number, troubled: number, resources: Resources} | undefined>} counts By resource.
 * @property {string[]} [forbidden] The resources that the user may not list.
 * @property {string[]} [backups] A line for each server that takes snapshots.
 * @property {string} [server]
 * @property {string} [namespace]
 */

/**
 * Returns the report of a call that has failed.
 * @param {string} error
 * @returns {Report}
 */
export function unreadable(error) {
  return { verdict: "unreadable", problems: [], inProgress: [], totals: { problems: 0, inProgress: 0 }, notChecked: [error], counts: {} };
}

/**
 * Returns the style and the text of a report's verdict.
 * @param {Report} report
 */
export function headline({ verdict, totals }) {
  return {
    unreadable: ["wrong", "The cluster cannot be read"],
    loading: ["", "Loading…"],
    problems: ["wrong", totals.problems === 1 ? "1 problem" : `${count(totals.problems)} problems`],
    inProgress: ["waiting", `${count(totals.inProgress)} not ready yet`],
    incomplete: ["waiting", "Not everything could be checked"],
    healthy: ["good", "Nothing is wrong"],
  }[verdict];
}

/** @param {Problem} problem */
function sentence({ reason, message, since }) {
  return [h("b", {}, reason), ` ${message} `, since && h("span", { class: "quiet" }, `(${age(since)})`)];
}

/**
 * @param {View} view
 * @param {Finding} finding
 */
function item(view, finding) {
  const { namespace, own, causes } = finding;
  const resource = finding.apiVersion && resourceOf(view, finding);
  const isSummary = own?.reason === "Unavailable";
  const kind = [finding.kind, namespace && `in ${namespace}`, isSummary && `· ${own.message}`].filter(Boolean).join(" ");
  const cause = (/** @type {Cause} */ { problem, pod, pods }) =>
    h("p", {}, sentence(problem), " ", link(view, "pods", { namespace, name: pod }), pods > 1 && ` and ${count(pods - 1)} more`);
  return [
    h("h3", {}, resource ? link(view, resource, finding) : finding.name, h("span", { class: "quiet" }, ` ${kind}`)),
    own && !isSummary && h("p", {}, sentence(own)),
    ...causes.map(cause),
  ];
}

/**
 * @param {View} view
 * @param {Report} report
 * @param {"problems" | "inProgress"} list
 */
export function findingList(view, report, list) {
  const items = report[list].map((finding) => h("li", { class: list === "problems" ? "wrong" : "waiting" }, item(view, finding)));
  const more = report.totals[list] - items.length;
  return h("ul", { class: "findings" }, items, more > 0 && h("li", {}, `and ${count(more)} more: choose a namespace`));
}
