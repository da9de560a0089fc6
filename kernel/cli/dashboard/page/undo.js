// Takes back a change or a deletion, as `sampan undo` does, after its plan.
import { Confirmation } from "./dialog.js";
import { count, h, plural } from "./dom.js";
import { MAX_LISTED, Preview, objectName, planReport } from "./plan.js";
import { href, reload } from "./route.js";
/** @import { Change, FieldChange } from "./history.js" */
/** @import { Plan } from "./plan.js" */
/** @import { Target, View } from "./route.js" */
/** @typedef {{resource?: string, namespace: string, name: string, result: string, message: string}} Step */
/** @typedef {{record: Change, written: boolean, complete: boolean, steps: Step[], plan: Plan | null}} Undo `undo -o json` prints it. */

/** The results of steps in the order of the list, with their styles. */
const RESULTS = new Map(Object.entries({ refused: "wrong", skipped: "waiting", reverted: "good", restored: "good", unchanged: "" }));
const rank = (/** @type {Step} */ { result }) => [...RESULTS.keys()].indexOf(result);

/**
 * Returns a text such as `3 restored, 1 skipped`.
 * @param {Step[]} steps
 */
function tally(steps) {
  const counts = [...RESULTS.keys()].reverse().map((result) => ({ result, number: steps.filter((step) => step.result === result).length }));
  return counts.flatMap(({ result, number }) => (number > 0 ? `${count(number)} ${result}` : [])).join(", ");
}

/**
 * @param {View} view
 * @param {Undo} undo
 */
function report(view, { record, complete, steps, plan }) {
  const item = (/** @type {Step} */ { resource, namespace, name, result, message }) => {
    const subject = resource && h("b", {}, objectName(view, { resource, namespace, name }), " ");
    return h("li", { class: RESULTS.get(result) || false }, subject, result, message && `: ${message}`);
  };
  const what = record.action === "changed" ? "change" : "deletion";
  const field = (/** @type {FieldChange} */ { path, before, after }) => h("div", { class: "long" }, h("b", {}, path), ` ${after ?? "none"} → ${before ?? "none"}`);
  const listed = steps.toSorted((one, other) => rank(one) - rank(other)).slice(0, MAX_LISTED);
  const more = steps.length - listed.length;
  return [
    h("p", {}, `This takes back the ${what} by ${record.by} at ${new Date(record.time).toLocaleString()}.`),
    h("h3", { class: !complete && "wrong state" }, complete ? `Objects: ${tally(steps)}` : `Not all can be undone: ${tally(steps)}`),
    h("ul", { class: "findings" }, listed.map(item), more > 0 && h("li", {}, `and ${plural(more, "more object")}`)),
    h("div", { class: "findings" }, record.action === "changed" && record.changes.map(field)),
    ...(plan ? planReport(view, plan) : []),
  ];
}

/**
 * @param {View} view
 * @param {Target} target
 * @param {number} revision Of the record; 0 stands for the last.
 */
function confirmUndo(view, target, revision) {
  const partial = h("input", { type: "checkbox", required: true, disabled: true });
  const choice = h("label", { hidden: true }, partial, "Undo the rest");
  const dialog = new Confirmation("Undo", target.name, async () => {
    /** @type {Undo} */
    const { written, steps } = await view.client.change("undo", { target, revision, plan: false, partial: partial.checked });
    if (!written) {
      plan();
      throw new Error("The cluster has changed since the plan, so nothing was written.");
    }
    const page = href(view, { view: "object", resource: target.resource, namespace: target.namespace, name: target.name });
    if (location.hash === page || view.route.tab === "history") reload();
    else location.hash = page;
    return `${objectName(view, target)}: ${tally(steps)}`;
  });
  const preview = new Preview(view, dialog, "waiting");
  const show = (/** @type {Undo} */ undo) => {
    // A later record must not take the place of the one that the user has seen.
    revision = undo.record.revision;
    choice.hidden = partial.disabled = undo.complete;
    return report(view, undo);
  };
  const plan = () => void preview.show("undo", { target, revision, plan: true, partial: false }, show);
  plan();
  dialog.open(preview.element, choice);
}

/**
 * @param {View} view
 * @param {Target} target
 * @param {number} [revision] Of the record; without it, the last.
 */
export function undoButton(view, target, revision = 0) {
  const { resource, namespace, name } = target;
  // `update` keeps a button that equals the new one, with its listener.
  const identity = `${resource}/${namespace}/${name}@${revision}`;
  return h("button", { "data-record": identity, click: () => confirmUndo(view, { resource, namespace, name }, revision) }, "Undo");
}
