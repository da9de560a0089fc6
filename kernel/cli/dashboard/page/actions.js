// The buttons that change an object.
import { confirmChange } from "./dialog.js";
import { h } from "./dom.js";
import { Editor } from "./editor.js";
import { planView } from "./plan.js";
import { href, kindOf, targetOf } from "./route.js";
/** @import { Details } from "./object.js" */
/** @import { View } from "./route.js" */

/** The effects of deletions for which the user has to type the name. */
const GRAVE = new Map([
  ["namespaces", "All objects in it are deleted too."],
  ["nodes", "The machine leaves the cluster, and its pods are deleted."],
  ["persistentvolumeclaims", "The data of its volume may be deleted too."],
  ["persistentvolumes", "Its data may be deleted too."],
  ["customresourcedefinitions.apiextensions.k8s.io", "All objects of its kind are deleted too."],
]);

/**
 * @param {View} view
 * @param {Details} details
 */
function confirmDeletion(view, { uid, owner }) {
  const target = targetOf(view);
  const { resource, namespace, name } = target;
  const where = `${namespace && `the namespace ${namespace} of `}the context ${view.context.name}`;
  const effect = GRAVE.get(resource) ?? (owner ? `Its ${owner.kind} may create another.` : "The objects that it owns are deleted too.");
  const typed = GRAVE.has(resource) && h("input", { required: true, autocomplete: "off" });
  const text = `This deletes the ${kindOf(view, resource)?.kind ?? "object"} in ${where}. ${effect}`;
  const plan = planView(view);
  void plan.show(null);
  confirmChange("Delete", name, h("span", {}, text, plan.element, typed && h("label", { class: "stacked" }, "Type its name", typed)), async () => {
    if (typed && typed.value.trim() !== name) throw new Error(`The name is ${name}.`);
    const message = await view.client.change("delete", { target, uid });
    if (!view.client.signal.aborted) location.hash = href(view, { view: "list", resource });
    return message;
  });
}

/**
 * Asks before a change of a node.
 * @param {View} view
 * @param {string} verb
 * @param {string} effect
 */
function confirmMaintenance(view, verb, effect) {
  const [target, plan] = [targetOf(view), planView(view)];
  const maintenance = () => ({ verb, force: force.checked });
  /** @type {HTMLInputElement} */
  const force = h("input", { type: "checkbox", change: () => void plan.show(maintenance()) });
  const choice = verb === "Drain" && h("label", {}, force, "Also pods without a controller, or with data in emptyDir volumes");
  void plan.show(maintenance());
  const change = () => view.client.change("maintain", { target, maintenance: maintenance() });
  confirmChange(verb, target.name, h("span", {}, h("div", {}, effect), choice, plan.element), change);
}

/**
 * Returns a button for each change that the user may make.
 * @param {View} view
 * @param {() => Details} details
 */
export function actions(view, details) {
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
    Cordon: () => confirmMaintenance(view, "Cordon", "The node gets no new pods."),
    Uncordon: () => confirmMaintenance(view, "Uncordon", "The node gets new pods again."),
    Drain: () => confirmMaintenance(view, "Drain", "The node is cordoned, and its pods are evicted, except those of DaemonSets."),
    Edit: () => new Editor(view, details().uid).open(),
    Delete: () => confirmDeletion(view, details()),
  };
  const allowed = Object.entries(all).filter(([verb]) => details().actions.includes(verb.toLowerCase()));
  return allowed.map(([verb, click]) => h("button", { click, class: verb === "Delete" && "wrong state" }, verb));
}
