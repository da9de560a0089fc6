// The view of one object: its problems, charts, pods and events, its description, YAML, history and logs, and the changes that the user may make.
import { actions } from "./actions.js";
import { isNotFound, words } from "./api.js";
import { capacity } from "./capacity.js";
import { charts } from "./charts.js";
import { missingObject } from "./deleted.js";
import { failure, h, update } from "./dom.js";
import { containerTable, facts, statusBadge } from "./facts.js";
import { historyList } from "./history.js";
import { Logs } from "./logs.js";
import { findingList } from "./problems.js";
import { href, kindOf, objectTitle, reload, tabs, targetOf } from "./route.js";
import { Table } from "./table.js";
import { trialSection } from "./trial.js";
/** @import { List, Reference, WatchSource } from "./api.js" */
/** @import { Container } from "./facts.js" */
/** @import { Finding, Report } from "./problems.js" */
/** @import { View } from "./route.js" */
/** @import { Trial } from "./trial.js" */
/**
 * @typedef {object} Details
 * @property {string} uid
 * @property {string} yaml
 * @property {string[]} actions The changes that the user may make.
 * @property {{labels?: string, fields?: string} | null} pods
 * @property {Container[]} containers Of a pod or a template.
 * @property {Reference | null} owner
 * @property {number | null} replicas
 * @property {string} node
 * @property {Trial | null} trial
 */

/**
 * Returns the watches of the view: the object, and for its summary its events and its pods.
 * @param {View} view
 * @param {Details} details
 * @returns {WatchSource[]}
 */
function sources(view, { pods }) {
  const { resource, namespace, name, tab } = view.route;
  const own = { resource, namespace, fields: `metadata.name=${name}` };
  if (tab) return [own];
  const fields = `involvedObject.kind=${kindOf(view, resource)?.kind},involvedObject.name=${name}`;
  const events = { resource: "events", namespace, fields };
  return pods ? [own, events, { resource: "pods", namespace, ...pods }] : [own, events];
}

/**
 * Returns the first tab, and the function that shows its lists.
 * @param {View} view
 * @param {Details} details
 */
function summary(view, details) {
  const [problems, usage, pods, events] = [h("div"), h("div"), new Table(view, 20), new Table(view, 20)];
  const { resource, namespace, name } = view.route;
  const [containers, resources] = [h("div"), resource === "nodes" ? capacity(view, name) : null];
  const trial = trialSection(view);
  const showProblems = (/** @type {Report} */ report) => {
    // The section of the trial tells of a stopped release.
    const isTold = (/** @type {Finding} */ { own, causes }) => !!details.trial && own?.reason === details.trial.reason && causes.length === 0;
    const others = report.problems.filter((finding) => !isTold(finding));
    const totals = { ...report.totals, problems: report.totals.problems - report.problems.length + others.length };
    update(problems, findingList(view, { ...report, problems: others, totals }, "problems"), findingList(view, report, "inProgress"));
    resources?.show(report);
  };
  const only = { resource, name, ...details.pods };
  view.client.reports("problems", { namespace, only }, showProblems, (error) => update(problems, failure(error)));
  const show = (/** @type {List[]} */ [, ownEvents, ownPods], /** @type {Details} */ latest) => {
    const { node, uid, containers: all } = (details = latest);
    trial.show(details);
    if (resource === "pods") update(containers, h("h2", {}, "Containers"), containerTable(all));
    events.show(ownEvents);
    if (ownPods) pods.show(ownPods);
    // A pod has its node only once it is scheduled.
    if (usage.firstChild) return;
    if (resource === "nodes") usage.append(charts(view, name, null));
    if (resource === "pods" && node) usage.append(charts(view, node, uid));
  };
  const podSection = details.pods ? [h("h2", {}, "Pods"), pods.element] : [];
  return { element: h("div", {}, trial.element, problems, resources?.element, usage, containers, podSection, h("h2", {}, "Events"), events.element), show };
}

/** @param {View} view */
export async function object(view) {
  try {
    return existingObject(view, await view.client.read("object", targetOf(view)));
  } catch (error) {
    if (isNotFound(error) || !kindOf(view, view.route.resource)) return missingObject(view);
    throw error;
  }
}

/**
 * @param {View} view
 * @param {Details} details
 */
function existingObject(view, details) {
  const { client, route } = view;
  const target = targetOf(view);
  const [state, text, badge, cells] = [h("div"), route.tab === "history" ? h("div") : h("pre", { tabindex: "0" }), h("span"), h("dl", { class: "facts" })];
  const first = route.tab ? null : summary(view, details);
  const tools = h("div", { class: "tools" }, actions(view, () => details));
  const toHistory = () => h("a", { href: href(view, { ...route, tab: "history" }) }, "See who has deleted it, or undo that.");
  let shown = 0;
  let isReading = false;
  client.watch(sources(view, details), async (lists) => {
    first?.show(lists, details);
    const [{ columns, rows, synced, error }] = lists;
    const [row] = rows.values();
    update(badge, row && !error && statusBadge(columns, row));
    if (error) return update(state, failure(error));
    if (synced && !row) {
      // The other tabs keep what they have shown, such as the last lines of a log.
      if (route.tab === "history") return reload();
      update(tools);
      return update(state, h("p", { class: "failure", role: "alert" }, "This object has been deleted. ", toHistory()));
    }
    if (!row || isReading) return;
    // Another object with this name has other pods and charts.
    if (row.uid !== details.uid) return reload();
    isReading = true;
    try {
      // A change during these calls is read at the next update.
      if (row.revision !== shown) {
        /** @type {Details} */
        const newer = await client.read("object", target);
        if (newer.uid === details.uid) details = newer;
        first?.show(lists, details);
        update(tools, actions(view, () => details));
        if (route.tab === "yaml") update(text, details.yaml);
        if (route.tab === "details") update(text, /** @type {string} */ (await client.read("describe", target)));
        if (route.tab === "history") update(text, historyList(view, await client.read("history", target), details.actions.includes("edit")));
        shown = row.revision;
      }
      update(cells, facts(view, columns, row, details));
      update(state);
    } catch (cause) {
      update(state, failure(words(cause)));
    }
    isReading = false;
  });
  if (route.tab === "yaml") update(text, details.yaml);
  const hasLogs = details.pods?.labels || ["pods", "cronjobs.batch"].includes(route.resource);
  const names = ["Summary", ...(hasLogs ? ["Logs"] : []), "Details", "YAML", "History"];
  const tab = (/** @type {string} */ name) => (name === "Summary" ? "" : name.toLowerCase());
  return [
    h("div", { class: "title" }, objectTitle(view), badge),
    h("div", { class: "head" }, cells, tools),
    tabs("Object", names.map((name) => [name, href(view, { ...route, tab: tab(name) }), tab(name) === route.tab])),
    state,
    first?.element ?? (route.tab === "logs" ? new Logs(view, details.containers.map(({ name }) => name)).element : text),
  ];
}
