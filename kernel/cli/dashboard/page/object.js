// The view of one object: its problems, charts, pods and events, its description, YAML and logs, and the changes that the user may make.
import { words } from "./api.js";
import { charts } from "./charts.js";
import { confirmChange } from "./dialog.js";
import { failure, h, update } from "./dom.js";
import { logs } from "./logs.js";
import { findingList } from "./problems.js";
import { href, kindOf, tabs } from "./route.js";
import { Table } from "./table.js";
/** @import { List, Source } from "./api.js" */
/** @import { Report } from "./problems.js" */
/** @import { View } from "./route.js" */
/**
 * @typedef {object} Details
 * @property {string} uid
 * @property {string} yaml
 * @property {string[]} actions The changes that the user may make.
 * @property {{labels?: string, fields?: string} | null} pods
 * @property {string[]} containers
 * @property {number | null} replicas
 * @property {string} node
 */

/** @param {View} view */
const targetOf = ({ route: { resource, namespace, name } }) => ({ resource, namespace, name });

/**
 * @param {View} view
 * @param {() => Details} details
 */
function actions(view, details) {
  const target = targetOf(view);
  const scale = () => {
    const input = h("input", { type: "number", min: "0", max: "2147483647", required: true, value: `${details().replicas ?? 1}` });
    const change = () => view.client.change("scale", { target, replicas: input.valueAsNumber });
    confirmChange("Scale", target.name, h("label", {}, "Replicas", input), change);
    input.select();
  };
  const ask = (/** @type {string} */ verb, /** @type {string} */ effect) => () =>
    confirmChange(verb, target.name, effect, () => view.client.change(verb.toLowerCase(), target));
  const all = {
    Scale: scale,
    Restart: ask("Restart", "Its pods are replaced, as in an update."),
    Undo: ask("Undo", "It goes back to the pod template of its previous revision."),
  };
  const allowed = Object.entries(all).filter(([verb]) => details().actions.includes(verb.toLowerCase()));
  return allowed.map(([verb, click]) => h("button", { click }, verb));
}

/**
 * Returns the watches of the view: the object, and for its summary its events and its pods.
 * @param {View} view
 * @param {Details} details
 * @returns {Source[]}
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
  const showProblems = (/** @type {Report} */ report) =>
    update(problems, findingList(view, report, "problems"), findingList(view, report, "inProgress"));
  const only = { resource, name, ...details.pods };
  view.client.reports("problems", { namespace, only }, showProblems, (error) => update(problems, failure(error)));
  const show = (/** @type {List[]} */ [, ownEvents, ownPods], /** @type {Details} */ { node, uid }) => {
    events.show(ownEvents);
    if (ownPods) pods.show(ownPods);
    // A pod has its node only once it is scheduled.
    if (usage.firstChild) return;
    if (resource === "nodes") usage.append(charts(view, name, null));
    if (resource === "pods" && node) usage.append(charts(view, node, uid));
  };
  const podSection = details.pods ? [h("h2", {}, "Pods"), pods.element] : [];
  return { element: h("div", {}, problems, usage, podSection, h("h2", {}, "Events"), events.element), show };
}

/** @param {View} view */
export async function object(view) {
  const { client, route } = view;
  const target = targetOf(view);
  /** @type {Details} */
  let details = await client.read("object", target);
  const [state, text] = [h("div"), h("pre", { tabindex: "0" })];
  const first = route.tab ? null : summary(view, details);
  let shown = 0;
  let isReading = false;
  client.watch(sources(view, details), async (lists) => {
    first?.show(lists, details);
    const [{ rows, synced, error }] = lists;
    const [row] = rows.values();
    if (error || (synced && !row)) return update(state, failure(error || "This object has been deleted."));
    if (!row || isReading) return;
    // Another object with this name has other pods and charts.
    if (row.uid !== details.uid) return void dispatchEvent(new HashChangeEvent("hashchange"));
    isReading = true;
    try {
      // A change during these calls is read at the next update.
      if (row.revision !== shown) {
        details = await client.read("object", target);
        if (route.tab === "yaml") update(text, details.yaml);
        if (route.tab === "details") update(text, /** @type {string} */ (await client.read("describe", target)));
        shown = row.revision;
      }
      update(state);
    } catch (cause) {
      update(state, failure(words(cause)));
    }
    isReading = false;
  });
  if (route.tab === "yaml") update(text, details.yaml);
  const names = ["Summary", ...(route.resource === "pods" ? ["Logs"] : []), "Details", "YAML"];
  const tab = (/** @type {string} */ name) => (name === "Summary" ? "" : name.toLowerCase());
  const where = `${kindOf(view, route.resource)?.kind ?? route.resource}${route.namespace && ` in ${route.namespace}`}`;
  const title = h("h1", {}, route.name, h("span", { class: "quiet" }, ` ${where}`));
  return [
    h("div", { class: "tools" }, title, h("span", { class: "end" }), actions(view, () => details)),
    tabs("Object", names.map((name) => [name, href(view, { ...route, tab: tab(name) }), tab(name) === route.tab])),
    state,
    first?.element ?? (route.tab === "logs" ? logs(view, details.containers) : text),
  ];
}
