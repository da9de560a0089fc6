// The trial of a Deployment's new pods: how they answer beside the old ones, and the button that overrides the verdict.
import { confirmChange } from "./dialog.js";
import { count, failure, h, plainTable, update } from "./dom.js";
import { targetOf } from "./route.js";
/** @import { Details } from "./object.js" */
/** @import { View } from "./route.js" */
/** @typedef {{stopped: boolean, reason: string, message: string, revision: string}} Trial */
/** @typedef {{requests: number, failed: number}} Counts */
/** @typedef {{newPods: Counts, oldPods: Counts, failedRequest: string, logLine: string}} Figures */

/** Time between two requests for the figures. Milliseconds. */
const INTERVAL = 1000;

/**
 * @param {Figures} figures
 * @param {boolean} isStopped The verdict has its own figures, without the answers that came after it.
 */
function evidence({ newPods, oldPods, failedRequest, logLine }, isStopped) {
  const row = (/** @type {string} */ name, /** @type {Counts} */ { requests, failed }) => {
    const share = requests > 0 ? `${((100 * failed) / requests).toFixed(1)}%` : "–";
    return [name, count(requests), count(failed), share];
  };
  const fact = (/** @type {string} */ name, /** @type {string} */ text) => text && h("div", {}, h("dt", {}, name), h("dd", {}, h("code", {}, text)));
  const hasRequests = newPods.requests + oldPods.requests > 0;
  return [
    hasRequests && !isStopped && plainTable(["PODS", "REQUESTS", "FAILED", "SHARE"], [row("new", newPods), row("old", oldPods)]),
    h("dl", {}, fact("LAST FAILED REQUEST", failedRequest), fact("LOG", logLine)),
  ];
}

/**
 * @param {View} view
 * @param {string} uid
 * @param {Trial} trial
 */
function promoteButton(view, uid, { stopped, revision }) {
  const target = { ...targetOf(view), uid };
  const effect = `Revision ${revision} replaces all old pods and gets all requests, ${stopped ? "although it has failed" : "without a verdict"}.`;
  const click = () => confirmChange("Promote", target.name, effect, () => view.client.change("promote", { target, revision }));
  return h("button", { class: "end", title: effect, click }, stopped ? "Promote anyway" : "Promote now");
}

/**
 * Returns the section, and the function that gives it the latest details.
 * @param {View} view
 */
export function trialSection(view) {
  const [element, figures] = [h("div"), h("div")];
  /** Ends the requests for the figures of the revision that is shown. */
  let polling = new AbortController();
  let shown = "";
  let isStopped = false;
  const head = h("div");
  const show = (/** @type {Details} */ { trial, uid, actions }) => {
    const revision = trial?.revision ?? "";
    if (revision !== shown) {
      shown = revision;
      polling.abort();
      polling = new AbortController();
      update(figures);
      element.replaceChildren(...(trial ? [h("section", { class: "trial", "aria-label": "Trial" }, head, figures)] : []));
      if (trial) follow(polling.signal);
    }
    if (!trial) return;
    isStopped = trial.stopped;
    element.className = trial.stopped ? "wrong" : "waiting";
    const title = h("h3", { class: "state" }, `Revision ${revision} ${trial.stopped ? "has failed its trial" : "is on trial"}`);
    const promote = actions.includes("promote") && promoteButton(view, uid, trial);
    update(head, h("div", { class: "tools" }, title, promote), h("p", {}, h("b", {}, trial.stopped && `${trial.reason} `), trial.message));
  };
  const follow = (/** @type {AbortSignal} */ signal) => {
    const take = (/** @type {Figures} */ found) => update(figures, evidence(found, isStopped));
    const fail = (/** @type {string} */ error) => update(figures, failure(`No figures: ${error}`));
    view.client.until(signal).poll("trial", targetOf(view), INTERVAL, take, fail);
  };
  return { element, show };
}
