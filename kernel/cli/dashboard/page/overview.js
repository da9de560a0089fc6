// The overview: it says whether anything is wrong, and why.
import { capacity } from "./capacity.js";
import { count, failure, h, update } from "./dom.js";
import { findingList, headline, unreadable } from "./problems.js";
import { href } from "./route.js";
import { Table } from "./table.js";
/** @import { Report } from "./problems.js" */
/** @import { View } from "./route.js" */

const TILES = [
  ["nodes", "Nodes"],
  ["plugins.sampan.dev", "Plugins"],
  ["deployments.apps", "Deployments"],
  ["statefulsets.apps", "StatefulSets"],
  ["daemonsets.apps", "DaemonSets"],
  ["jobs.batch", "Jobs"],
  ["pods", "Pods"],
  ["services", "Services"],
  ["persistentvolumeclaims", "Claims"],
];

/**
 * @param {View} view
 * @param {Report} report
 * @param {string[]} entry Of `TILES`.
 */
function tile(view, { counts }, [resource, label]) {
  const found = counts[resource];
  const to = label === "Plugins" ? { view: "plugins" } : { view: "list", resource };
  const note = h("small", {}, found && found.troubled > 0 && `${count(found.troubled)} not ready`);
  return h("a", { href: href(view, to) }, h("span", { class: "quiet" }, label), h("strong", {}, found ? count(found.all) : "–"), note);
}

/** @param {View} view */
export function overview(view) {
  const [title, tiles, findings] = [h("div", {}, h("h1", {}, "Loading…")), h("div", { class: "tiles" }), h("div")];
  const [resources, warnings] = [capacity(view, ""), new Table(view, 10)];
  const namespace = view.route.scope;
  const events = h("section", { hidden: true }, h("h2", {}, "Warnings"), warnings.element);
  const showNoRights = () => {
    const text = `You may not list pods or workloads in ${namespace || "all namespaces"}. Enter yours in the field for the namespace.`;
    update(title, h("h1", {}, "Choose your namespace"), h("p", {}, text));
    update(tiles);
    update(findings);
  };
  const show = (/** @type {Report} */ report) => {
    const forbidden = report.forbidden ?? [];
    events.hidden = forbidden.includes("events");
    if (forbidden.includes("pods") && TILES.every(([resource]) => !report.counts[resource])) return showNoRights();
    const [style, text] = headline(report);
    const backups = (report.backups ?? []).map((line) => h("p", {}, line));
    update(title, h("h1", { class: style || false }, text, namespace && h("span", { class: "quiet" }, ` in ${namespace}`)));
    update(tiles, TILES.filter(([resource]) => !forbidden.includes(resource)).map((entry) => tile(view, report, entry)));
    resources.show(report);
    update(
      findings,
      h("section", { "aria-label": "Problems" }, findingList(view, report, "problems")),
      h("section", {}, report.inProgress.length > 0 && [h("h2", {}, "In progress"), findingList(view, report, "inProgress")]),
      h("section", {}, report.notChecked.length > 0 && [h("h2", {}, "Not checked"), ...report.notChecked.map(failure)]),
      h("section", {}, backups.length > 0 && [h("h2", {}, "Last backup"), ...backups]),
    );
  };
  view.client.reports("problems", { namespace }, show, (error) => show(unreadable(error)));
  view.client.watch([{ resource: "events", namespace, fields: "type=Warning" }], ([found]) => warnings.show(found));
  return [h("div", { class: "summary" }, title, resources.element, tiles, findings), events];
}
