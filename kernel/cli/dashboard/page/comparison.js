// The comparison of a plugin with the active one of its slot, with the figures of `plugin diff`.
import { words } from "./api.js";
import { age, count, failure, h, plainTable, plural, quiet, size, update } from "./dom.js";
import { link } from "./route.js";
/** @import { View } from "./route.js" */
/** @typedef {{resource: string, namespace: string, name: string, active: string, candidate: string, why: string, at: string}} Difference */
/** @typedef {{name: string, preemptions: number, microsEach: number}} Side */
/** @typedef {{mean: number, deviation: number, fragmented: number}} Share In percent. */
/** @typedef {"placed" | "waiting" | "preemptors" | "victims" | "refused" | "nodes" | "usedNodes" | "zones" | "microsEach"} Counted */
/** @typedef {Record<Counted | "podsPerNodeDeviation" | "podsPerZoneDeviation", number>} Numbers */
/** @typedef {Numbers & {of: string, problem?: string, cpu: Share, memory: Share}} Figures One with a problem has no numbers. */
/** @typedef {{pods: number, staying: number, elsewhere: number, largePod: {milliCpu: number, memory: number}, figures: Figures[]}} Anew */
/**
 * The output of `plugin diff -o json` for a plugin of the servers.
 * @typedef {object} Diff
 * @property {string} world
 * @property {string | null} since
 * @property {Side} active
 * @property {Side} candidate
 * @property {Record<"compared" | "same" | "otherwise" | "onlyCandidate" | "onlyActive" | "neither", number>} decisions
 * @property {Difference[]} differences
 * @property {Anew | null} placedAnew
 */
/** @typedef {{table: string, entry: string, change: string, now: string, then: string}} Entry */
/** @typedef {{node: string, problem: string | null, refused: string | null, entries: Entry[]}} OfNode */
/** @typedef {{active: {name: string} | null, nodes: OfNode[]}} NodeDiff The same for a plugin of the nodes. */

/** Time between two requests for the decisions. Milliseconds. */
const INTERVAL = 3000;

const long = (/** @type {string} */ text) => h("div", { class: "long" }, text || "–");
const micros = (/** @type {number} */ time) => `${time.toFixed(1)} µs`;
const share = (/** @type {Share} */ { mean, deviation }) => `${mean.toFixed(1)}% ± ${deviation.toFixed(1)}`;

/** @type {[name: string, meaning: string, text: (one: Figures) => string | false][]} */
const FIGURES = [
  ["placed", "", (one) => count(one.placed)],
  ["waiting", "pods that fit on no node", (one) => count(one.waiting)],
  ["preempted", "victims, for so many pods", (one) => one.of !== "now" && `${count(one.victims)} for ${count(one.preemptors)}`],
  ["refused", "decisions that the server would refuse", (one) => count(one.refused)],
  ["nodes in use", "", (one) => `${count(one.usedNodes)} of ${count(one.nodes)}`],
  ["cpu", "requested share of a node: mean ± deviation", (one) => share(one.cpu)],
  ["memory", "", (one) => share(one.memory)],
  ["cpu fragmented", "free, but on nodes where no large pod fits", (one) => `${one.cpu.fragmented.toFixed(1)}%`],
  ["memory fragmented", "", (one) => `${one.memory.fragmented.toFixed(1)}%`],
  ["pods per node ±", "standard deviation", (one) => one.podsPerNodeDeviation.toFixed(1)],
  ["pods per zone ±", "", (one) => one.zones > 0 && one.podsPerZoneDeviation.toFixed(1)],
  ["time each", "", (one) => one.of !== "now" && micros(one.microsEach)],
];

/** @param {Diff} diff */
function tally({ world, since, active, candidate, decisions }) {
  if (decisions.compared === 0) return [quiet("No decision was asked for since this plugin became a shadow.")];
  const tile = (/** @type {string} */ label, /** @type {string} */ value, ofActive = "") =>
    h("div", {}, h("span", { class: "quiet" }, label), h("strong", {}, value), ofActive && quiet(`active: ${ofActive}`));
  const ofScheduler = [
    tile("Same node", count(decisions.same)),
    tile("Another node", count(decisions.otherwise)),
    tile("Placed by it alone", count(decisions.onlyCandidate), count(decisions.onlyActive)),
    tile("Placed by neither", count(decisions.neither)),
    tile("Preemptions", count(candidate.preemptions), count(active.preemptions)),
  ];
  const ofOthers = [tile("Same result", count(decisions.same)), tile("Another result", count(decisions.otherwise))];
  const time = tile("Time each", micros(candidate.microsEach), micros(active.microsEach));
  const differed = decisions.compared - decisions.same - decisions.neither;
  return [
    h("p", {}, `${count(differed)} of ${count(decisions.compared)} decisions differ`, since && ` in the last ${age(since)}`, "."),
    h("div", { class: "tiles" }, world === "scheduler" ? ofScheduler : ofOthers, time),
  ];
}

/**
 * @param {View} view
 * @param {Diff} diff
 */
function differences(view, { world, active, candidate, differences }) {
  const isScheduler = world === "scheduler";
  const rows = differences.map((one) => {
    const path = [!isScheduler && one.resource, one.namespace, one.name].filter(Boolean).join("/");
    const node = (/** @type {string} */ name) => (name ? link(view, "nodes", { name }) : "no node");
    const results = [one.active, one.candidate].map((result) => (isScheduler ? node(result) : long(result)));
    return [link(view, one.resource, one, path), ...results, one.why && long(one.why), age(one.at)];
  });
  const headers = [isScheduler ? "POD" : "OBJECT", `${active.name || "none"} (active)`, candidate.name, "WHY", "AGE"];
  return rows.length > 0 && [h("h2", {}, "Latest differences"), plainTable(headers, rows, "AGE")];
}

/** @param {Anew} anew */
function placement({ pods, staying, elsewhere, largePod, figures }) {
  const good = figures.filter(({ problem }) => !problem);
  const rows = FIGURES.map(([name, meaning, text]) => {
    const cells = good.map((one) => text(one) || "–");
    const differs = good.length === 3 && cells[1] !== cells[2];
    const values = cells.map((cell, index) => (differs && index === 2 ? h("b", {}, cell) : cell));
    return [[name, h("span", { class: "quiet" }, ` ${meaning}`)], ...values];
  });
  const sentences = [
    `Each plugin has scheduled ${plural(pods, "pod")} from scratch, in a simulation.`,
    good.length === 3 && `They chose different nodes for ${count(elsewhere)}.`,
    staying > 0 && `Another ${count(staying)} stayed in place.`,
    `A large pod requests ${largePod.milliCpu}m and ${size(largePod.memory)}.`,
  ];
  return [
    quiet(sentences.filter(Boolean).join(" ")),
    plainTable(["FIGURE", ...good.map(({ of }) => (of === "now" ? "NOW" : of))], rows),
    ...figures.map(({ of, problem }) => problem && failure(`${of} has no figures: ${problem}`)),
  ];
}

/**
 * Returns the section with the simulation. It schedules all pods twice, so only the user repeats it.
 * @param {View} view
 */
function simulation(view) {
  const [content, again] = [h("div", {}, quiet("Simulating…")), h("button", { class: "end", click: run }, "Simulate again")];
  async function run() {
    again.disabled = true;
    try {
      const { placedAnew } = /** @type {Diff} */ (await view.client.read("simulate", { name: view.route.name }));
      update(content, placedAnew?.pods ? placement(placedAnew) : quiet("There are no pods to place."));
    } catch (error) {
      update(content, failure(words(error)));
    }
    again.disabled = false;
  }
  void run();
  return h("section", { class: "simulation" }, h("div", { class: "tools" }, h("h2", {}, "All pods placed anew"), again), content);
}

/**
 * @param {NodeDiff} diff
 * @param {string} name
 */
function onNodes({ active, nodes }, name) {
  const headers = ["TABLE", "ENTRY", "CHANGE", `${active?.name || "none"} (active)`, name];
  return nodes.flatMap(({ node, problem, refused, entries }) => {
    const rows = entries.map((entry) => [entry.table, entry.entry, entry.change, long(entry.now), long(entry.then)]);
    const why = problem ?? refused;
    return [h("h2", {}, node), why ? failure(why) : rows.length > 0 ? plainTable(headers, rows, "CHANGE") : quiet("No change.")];
  });
}

/** @param {View} view */
export function diff(view) {
  const { name } = view.route;
  const [top, middle, latest] = [h("div", {}, quiet("Comparing…")), h("div"), h("div")];
  const fail = (/** @type {unknown} */ error) => update(top, failure(words(error)));
  const show = (/** @type {Diff} */ found) => {
    update(top, tally(found));
    update(latest, differences(view, found));
  };
  const begin = (/** @type {Diff | NodeDiff} */ found) => {
    // Each node starts an instance for a comparison, so only a shadow's decisions on the servers are asked for again.
    if ("nodes" in found) return update(top, onNodes(found, name));
    view.client.poll("diff", { name }, INTERVAL, show, fail);
    if (found.world === "scheduler") middle.append(simulation(view));
  };
  view.client.read("diff", { name }).then(begin, fail);
  return [h("h1", {}, name, h("span", { class: "quiet" }, " compared with the active plugin")), top, middle, latest];
}
