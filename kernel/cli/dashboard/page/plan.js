// Shows the plan of a change in its dialog: what the cluster would do.
import { Client, words } from "./api.js";
import { count, failure, h, plural, quiet, update } from "./dom.js";
import { kindOf } from "./route.js";
/** @import { Confirmation } from "./dialog.js" */
/** @import { Child } from "./dom.js" */
/** @import { Target, View } from "./route.js" */
/** @typedef {{resource: string, namespace: string, name: string, message: string, harmful: boolean}} Effect */
/**
 * @typedef {object} Plan
 * @property {boolean} harmful
 * @property {string | null} incomplete
 * @property {{error: string | null}[]} [steps]
 * @property {Effect[]} effects
 * @property {number} hidden
 * @property {string[]} notSimulated
 */

/** The most objects in a list of a dialog. The harmed ones come first. */
export const MAX_LISTED = 200;

/**
 * @param {View} view
 * @param {Target} target
 */
export function objectName(view, { resource, namespace, name }) {
  const where = namespace && namespace !== view.route.namespace ? ` in ${namespace}` : "";
  return `${kindOf(view, resource)?.kind ?? resource} ${name}${where}`;
}

/**
 * @param {View} view
 * @param {Plan} plan
 */
export function planReport(view, { harmful, incomplete, steps = [], effects, hidden, notSimulated }) {
  const item = (/** @type {Effect} */ effect) =>
    h("li", { class: effect.harmful && "wrong" }, h("b", {}, objectName(view, effect)), ` ${effect.message}`);
  const sorted = [...effects].sort((one, other) => Number(other.harmful) - Number(one.harmful));
  const more = effects.length - MAX_LISTED;
  const errors = [...new Set(steps.flatMap(({ error }) => error ?? []))];
  const verdict = harmful ? "This would do harm" : errors.length > 0 || incomplete ? "The plan is incomplete" : "No harm found";
  return [
    h("h3", { class: harmful && "wrong state" }, verdict),
    ...errors.map(failure),
    incomplete && failure(`The plan has stopped, because ${incomplete}. The change may do more, also to data.`),
    h("ul", { class: "findings" }, sorted.slice(0, MAX_LISTED).map(item), more > 0 && h("li", {}, `and ${count(more)} more`)),
    hidden > 0 && h("p", {}, `${plural(hidden, "effect")} on objects that you may not read.`),
    notSimulated.length > 0 && quiet(`Not simulated: ${notSimulated.join("; ")}.`),
  ];
}

/** The place of a plan in a dialog, which cannot be confirmed before the plan is there. */
export class Preview {
  element = h("div", { class: "plan", "aria-live": "polite" });
  #current = new AbortController();
  #context;
  #dialog;
  #unplanned;

  /**
   * @param {View} view
   * @param {Confirmation} dialog
   * @param {"waiting" | "skippable"} unplanned The state of the dialog while it has no plan.
   */
  constructor(view, dialog, unplanned) {
    this.#context = view.client.context;
    this.#dialog = dialog;
    this.#unplanned = unplanned;
  }

  /**
   * Shows the result of a call, in place of that of any earlier one.
   * @template T
   * @param {string} call
   * @param {object} args
   * @param {(plan: T) => Child[]} report
   */
  async show(call, args, report) {
    this.#current.abort();
    this.#current = new AbortController();
    const client = new Client(this.#context, AbortSignal.any([this.#dialog.signal, this.#current.signal]));
    this.#dialog.set(this.#unplanned);
    this.element.hidden = false;
    update(this.element, quiet("Planning…"));
    try {
      /** @type {T} */
      const plan = await client.read(call, args);
      if (client.signal.aborted) return;
      update(this.element, report(plan));
      this.#dialog.set("ready");
    } catch (error) {
      if (!client.signal.aborted) update(this.element, failure(`No plan: ${words(error)}`));
    }
  }
}
