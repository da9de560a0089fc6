// The buttons that change an object. Each names its UID, so that it cannot act on a later object of the same name.
import { Confirmation, confirmChange } from "./dialog.js";
import { diffView, h } from "./dom.js";
import { drain } from "./drain.js";
import { Editor } from "./editor.js";
import { Preview, planReport } from "./plan.js";
import { href, kindOf, targetOf } from "./route.js";
import { undoButton } from "./undo.js";
/** @import { Details } from "./object.js" */
/** @import { Plan } from "./plan.js" */
/** @import { Target, View } from "./route.js" */

/** The effects of deletions for which the user has to type the name. */
const GRAVE = new Map([
  ["namespaces", "All objects in it are deleted too."],
  ["nodes", "The machine leaves the cluster, and its pods are deleted."],
  ["persistentvolumeclaims", "The data of its volume may be deleted too."],
  ["persistentvolumes", "Its data may be deleted too."],
  ["customresourcedefinitions.apiextensions.k8s.io", "All objects of its kind are deleted too."],
]);

const MAINTENANCE = {
  Cordon: "The node gets no new pods.",
  Uncordon: "The node gets new pods again.",
  Drain: "The node is cordoned, and its pods are evicted, except those of DaemonSets. Cancel stops a drain that has begun.",
};

/**
 * @param {View} view
 * @param {Target} target
 * @param {Details} details
 */
function confirmDeletion(view, target, { owner }) {
  const { resource, namespace, name } = target;
  const where = `${namespace && `the namespace ${namespace} of `}the context ${view.context.name}`;
  const effect = GRAVE.get(resource) ?? (owner ? `Its ${owner.kind} may create another.` : "The objects that it owns are deleted too.");
  const typed = GRAVE.has(resource) && h("input", { required: true, autocomplete: "off" });
  const text = `This deletes the ${kindOf(view, resource)?.kind ?? "object"} in ${where}. ${effect}`;
  const dialog = new Confirmation("Delete", name, async () => {
    if (typed && typed.value.trim() !== name) throw new Error(`The name is ${name}.`);
    const message = await view.client.change("delete", target);
    if (!view.client.signal.aborted) location.hash = href(view, { view: "list", resource });
    return owner ? message : { message, offer: undoButton(view, targetOf(view)) };
  });
  const preview = new Preview(view, dialog, "skippable");
  void preview.show("plan", { target }, (/** @type {Plan} */ plan) => planReport(view, plan));
  dialog.open(h("p", {}, text), preview.element, typed && h("label", { class: "stacked" }, "Type its name", typed));
}

/**
 * Asks before a change of a node.
 * @param {View} view
 * @param {Target} target
 * @param {keyof typeof MAINTENANCE} verb
 */
function confirmMaintenance(view, target, verb) {
  const progress = h("div", { class: "plan", hidden: true });
  /** @type {Confirmation} */
  const dialog = new Confirmation(verb, target.name, () => {
    if (verb !== "Drain") return view.client.change("cordon", { target, cordoned: verb === "Cordon" });
    preview.element.hidden = true;
    return drain(view, { target, force: force.checked }, progress, dialog.signal);
  });
  const preview = new Preview(view, dialog, "skippable");
  const plan = () => {
    progress.hidden = true;
    void preview.show("plan", { target, maintenance: { verb, force: force.checked } }, (/** @type {Plan} */ found) => planReport(view, found));
  };
  const force = h("input", { type: "checkbox", change: plan });
  const choice = verb === "Drain" && h("label", {}, force, "Also pods without a controller, or with data in emptyDir volumes");
  plan();
  dialog.open(h("p", {}, MAINTENANCE[verb]), choice, preview.element, progress);
}

/**
 * Asks before a workload goes back to its previous revision, which is the one that the dialog has named.
 * @param {View} view
 * @param {Target} target
 */
function confirmRollback(view, target) {
  let revision = 0;
  const dialog = new Confirmation("Undo", target.name, () => view.client.change("toRevision", { target, revision }));
  const preview = new Preview(view, dialog, "waiting");
  void preview.show("previousRevision", target, (/** @type {{revision: number, diff: string}} */ previous) => {
    revision = previous.revision;
    return [h("p", {}, `It goes back to the pod template of revision ${revision}.`), previous.diff && diffView(previous.diff)];
  });
  dialog.open(preview.element);
}

/**
 * Returns a button for each change that the user may make.
 * @param {View} view
 * @param {() => Details} details
 */
export function actions(view, details) {
  const target = { ...targetOf(view), uid: details().uid };
  const scale = () => {
    const input = h("input", { type: "number", min: "0", max: "2147483647", required: true, value: `${details().replicas ?? 1}` });
    const change = () => view.client.change("scale", { target, replicas: input.valueAsNumber });
    confirmChange("Scale", target.name, h("label", {}, "Replicas", input), change);
    input.select();
  };
  const all = {
    Scale: scale,
    Restart: () => confirmChange("Restart", target.name, "Its pods are replaced, as in an update.", () => view.client.change("restart", target)),
    Undo: () => confirmRollback(view, target),
    Cordon: () => confirmMaintenance(view, target, "Cordon"),
    Uncordon: () => confirmMaintenance(view, target, "Uncordon"),
    Drain: () => confirmMaintenance(view, target, "Drain"),
    Edit: () => new Editor(view, target).open(),
    Delete: () => confirmDeletion(view, target, details()),
  };
  const allowed = Object.entries(all).filter(([verb]) => details().actions.includes(verb.toLowerCase()));
  return allowed.map(([verb, click]) => h("button", { click, class: verb === "Delete" && "wrong state" }, verb));
}
