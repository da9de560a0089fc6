// The top of an object's page: its status, the cells of its row and its images; and the table of a pod's containers.
import { age, h, plainTable } from "./dom.js";
import { link, resourceOf } from "./route.js";
import { TIMES, statusColumn } from "./table.js";
/** @import { Row } from "./api.js" */
/** @import { Child } from "./dom.js" */
/** @import { Details } from "./object.js" */
/** @import { View } from "./route.js" */
/** @typedef {{running?: object, waiting?: {reason?: string}, terminated?: {reason?: string, exitCode: number}}} State */
/** @typedef {{ready: boolean, restartCount: number, state?: State, lastState?: State}} ContainerStatus */
/** @typedef {{name: string, image: string, status: ContainerStatus | null}} Container */

/** Statuses that are green without a problem. No rule knows the words of a custom kind. */
const GOOD = /^(Running|Ready|Active|Bound|Available|Completed?|True|(\d+)\/\2)$/;

/**
 * @param {string[]} columns
 * @param {Row} row
 */
export function statusBadge(columns, { cells, problem }) {
  const column = statusColumn(columns);
  const text = cells[columns.indexOf(column)];
  const level = problem?.level ?? (GOOD.test(text) ? "good" : "");
  return text && h("span", { class: `badge ${level}` }, column === "READY" ? `Ready ${text}` : text);
}

/**
 * @param {View} view
 * @param {string[]} columns
 * @param {Row} row
 * @param {Details} details
 */
export function facts(view, columns, { cells, namespace }, { containers, owner }) {
  const fact = (/** @type {string} */ name, /** @type {Child} */ value) => value && h("div", {}, h("dt", {}, name), h("dd", {}, value));
  const ofRow = columns.map((name, index) => {
    const text = cells[index];
    if (!text || text === "<none>" || name === "IMAGES" || name === statusColumn(columns)) return null;
    return fact(name, name === "NODE" ? link(view, "nodes", { name: text }) : TIMES.includes(name) ? age(text) : text);
  });
  return [
    ...ofRow,
    fact("IMAGES", [...new Set(containers.map(({ image }) => image))].join(", ")),
    fact("OWNER", owner && link(view, resourceOf(view, owner), { namespace, name: owner.name }, `${owner.kind} ${owner.name}`)),
  ];
}

/** @param {State} state */
function stateText({ running, waiting, terminated } = {}) {
  if (terminated) return `${terminated.reason ?? "Terminated"}, exit code ${terminated.exitCode}`;
  return running ? "Running" : waiting?.reason;
}

/** @param {Container[]} containers */
export function containerTable(containers) {
  const rows = containers.map(({ name, image, status }) => {
    const isWell = status?.ready || status?.state?.terminated?.exitCode === 0;
    const text = !isWell && status?.state?.running ? "Running, not ready" : (stateText(status?.state) ?? "Waiting");
    const state = h("span", { class: `state ${isWell ? "good" : "waiting"}` }, text);
    return [name, state, image, `${status?.restartCount ?? 0}`, stateText(status?.lastState)];
  });
  return plainTable(["NAME", "STATE", "IMAGE", "RESTARTS", "LAST END"], rows, "STATE");
}
