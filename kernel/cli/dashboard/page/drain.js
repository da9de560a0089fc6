// Makes a drain and shows its progress. The server ends the drain when its stream is closed.
import { words } from "./api.js";
import { count, h, plural, update } from "./dom.js";
/** @import { Result } from "./dialog.js" */
/** @import { Target, View } from "./route.js" */
/** @typedef {{pod?: string, state?: string, why?: string, message?: string, error?: string}} Step See `draining.rs`. */

/** The most pods that a sentence names. */
const MAX_NAMED = 10;

const STYLES = new Map(Object.entries({ blocked: "waiting", evicted: "good" }));

/**
 * Says what a drain has done until it has stopped.
 * @param {string} node The node's state, or empty.
 * @param {Step[]} pods
 */
function outcome(node, pods) {
  if (!node) return "Nothing was changed.";
  if (node === "cordoning") return "No pod was evicted. See on the node's page whether it is cordoned.";
  const sentence = (/** @type {string} */ label, /** @type {string[]} */ states) => {
    const names = pods.filter(({ state }) => states.includes(state ?? "")).map(({ pod }) => pod);
    const more = names.length > MAX_NAMED ? ` and ${count(names.length - MAX_NAMED)} more` : "";
    return names.length > 0 && `${label}: ${names.slice(0, MAX_NAMED).join(", ")}${more}.`;
  };
  const unsure = sentence("Perhaps evicted", ["evicting"]);
  const evicted = sentence("Evicted", ["terminating", "evicted"]) || (!unsure && "No pod was evicted.");
  return [evicted, unsure, sentence("Not evicted", ["blocked"]), "The node stays cordoned."].filter(Boolean).join("\n");
}

/**
 * @param {View} view
 * @param {{target: Target, force: boolean}} args
 * @param {HTMLElement} element Shows the progress.
 * @param {AbortSignal} signal Stops the drain.
 * @returns {Promise<Result>}
 */
export async function drain(view, args, element, signal) {
  /** @type {Map<string, Step>} */
  const pods = new Map();
  let node = "";
  const show = () => {
    const all = [...pods.values()];
    const left = all.filter(({ state }) => state !== "evicted");
    const item = (/** @type {Step} */ { pod, state = "", why }) =>
      h("li", { class: STYLES.get(state) ?? false }, h("b", {}, pod), ` ${state}`, why && `: ${why}`);
    const title = node ? `${count(all.length - left.length)} of ${plural(all.length, "pod")} evicted` : "Checking the pods…";
    update(element, h("h3", {}, title), h("ul", { class: "findings" }, [...left, ...all.filter((pod) => !left.includes(pod))].map(item)));
  };
  element.hidden = false;
  show();
  try {
    for await (const steps of view.client.lines("drain", args, signal)) {
      for (const step of /** @type {Step[]} */ (steps)) {
        if (step.message) return step.message;
        if (step.error) throw new Error(step.error);
        if (step.pod) pods.set(step.pod, step);
        else node = step.state ?? "";
      }
      show();
    }
    throw new Error("`sampan dashboard` has ended the drain.");
  } catch (error) {
    element.hidden = true;
    const cause = signal.aborted ? `The drain of ${args.target.name} is stopped.` : words(error);
    throw new Error(`${cause}\n${outcome(node, [...pods.values()])}`, { cause: error });
  }
}
