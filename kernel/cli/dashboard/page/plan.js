// Shows the plan of a change in its dialog: what the cluster would do.
import { words } from "./api.js";
import { count, failure, h, plural, quiet, update } from "./dom.js";
import { kindOf, targetOf } from "./route.js";
/** @import { View } from "./route.js" */
/** @typedef {{resource: string, namespace: string, name: string, message: string, harmful: boolean}} Effect */
/** @typedef {{verb: string, force?: boolean}} Maintenance */
/**
 * @typedef {object} Plan
 * @property {boolean} harmful
 * @property {string | null} incomplete
 * @property {{error: string | null}[]} steps
 * @property {Effect[]} effects
 * @property {number} hidden
 * @property {string[]} notSimulated
 */

/** The most effects that a dialog lists. The harmful ones come first. */
const MAX_EFFECTS = 200;

/**
 * @param {View} view
 * @param {Plan} plan
 */
function report(view, { harmful, incomplete, steps, effects, hidden, notSimulated }) {
  const item = (/** @type {Effect} */ effect) => {
    const where = effect.namespace && effect.namespace !== view.route.namespace ? ` in ${effect.namespace}` : "";
    const name = `${kindOf(view, effect.resource)?.kind ?? effect.resource} ${effect.name}${where}`;
    return h("li", { class: effect.harmful && "wrong" }, h("b", {}, name), ` ${effect.message}`);
  };
  const sorted = [...effects].sort((one, other) => Number(other.harmful) - Number(one.harmful));
  const more = effects.length - MAX_EFFECTS;
  const errors = [...new Set(steps.flatMap(({ error }) => error ?? []))];
  const verdict = harmful ? "This would do harm" : errors.length > 0 || incomplete ? "The plan is incomplete" : "No harm found";
  return [
    h("h3", { class: harmful && "wrong state" }, verdict),
    ...errors.map(failure),
    incomplete && failure(`The plan has stopped, because ${incomplete}.`),
    h("ul", { class: "findings" }, sorted.slice(0, MAX_EFFECTS).map(item), more > 0 && h("li", {}, `and ${count(more)} more`)),
    hidden > 0 && h("p", {}, `${plural(hidden, "effect")} on objects that you may not read.`),
    quiet(`Not simulated: ${notSimulated.join("; ")}.`),
  ];
}

/**
 * Returns an element for the plans of the view's object, and the function that shows that of a change of a node, or else of its
 * deletion.
 * @param {View} view
 */
export function planView(view) {
  const element = h("div", { class: "plan", "aria-live": "polite" });
  let latest = 0;
  const show = async (/** @type {Maintenance | null} */ maintenance) => {
    const own = ++latest;
    update(element, quiet("Planning…"));
    /** @type {Promise<Plan>} */
    const plan = view.client.read("plan", { target: targetOf(view), maintenance });
    const content = await plan.then((result) => report(view, result), (error) => failure(`No plan: ${words(error)}`));
    if (own === latest) update(element, content);
  };
  return { element, show };
}
