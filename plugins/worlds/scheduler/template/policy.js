// The decisions of the plugin `policy-name`.
import { Refusal } from "./log.js";

export const SUMMARY = "The node with the most free memory.";

/** A call ends after this many evaluations of nodes, well within its 200 ms. The server calls again for the other pods. */
const EVALUATIONS = 1000;

/** @import * as wit from "sampan:scheduler/types@0.2.0" */
/** @typedef {"pods" | "cpu" | "memory" | "ephemeral-storage" | number} Resource An extended one is a symbol. */
/** @typedef {{spec: wit.Node, pods: Map<number, wit.PodClass>, free: Map<Resource, bigint>}} Node */

/** @type {Map<number, string>} */
const texts = new Map();
/** @type {Map<number, wit.PodClass>} */
const classes = new Map();
/** @type {Map<number, Node>} */
const nodes = new Map();
/** @type {Map<number, number>} */
const nodeOf = new Map();
let revision = 0n;

/**
 * The feasible node with the highest score wins; among equals, the one with the lowest number.
 * @param {wit.PodClass} _pod
 * @param {Node} node
 */
function score(_pod, node) {
  return node.free.get("memory") ?? 0n;
}

/**
 * Returns the first rule that excludes a node. Users see it as the reason. These are Kubernetes' rules between a pod and
 * a node: the policy ignores rules between pods, and preempts no pod.
 * @param {wit.PodClass} pod
 * @param {Node} node
 * @returns {wit.Rule | undefined}
 */
function against(pod, { spec, pods, free }) {
  if (spec.unschedulable && !tolerates(pod, "node.kubernetes.io/unschedulable")) return { tag: "unschedulable" };
  if (!spec.ready && !tolerates(pod, "node.kubernetes.io/not-ready")) return { tag: "unschedulable" };
  for (const { key, value, effect } of spec.taints) {
    if (effect === "prefer-no-schedule" || tolerates(pod, texts.get(key), value, effect)) continue;
    return { tag: "taint", val: { key, value } };
  }
  const isSelected = pod.nodeSelector.every(({ key, value }) => labelOf(spec, key) === value);
  if (!isSelected || pod.requiredNodes?.every((term) => !matches(term, spec))) return { tag: "node-affinity" };
  for (const { port, protocol, address } of pod.ports) {
    const used = [...pods.values()].flatMap((other) => other.ports);
    const same = used.filter((one) => one.port === port && one.protocol === protocol);
    if (same.some((one) => one.address === address || !one.address || !address)) return { tag: "ports" };
  }
  for (const [resource, amount] of amounts(1, pod.requests, pod.extended)) {
    if (amount === 0n || amount <= (free.get(resource) ?? 0n)) continue;
    return typeof resource === "number" ? { tag: "extended", val: resource } : { tag: resource };
  }
  return undefined;
}

/**
 * @param {wit.PodClass} pod
 * @param {string | undefined} key
 */
function tolerates(pod, key, value = 0, effect = "no-schedule") {
  const ofKey = pod.tolerations.filter((one) => one.key === undefined || texts.get(one.key) === key);
  return ofKey.some((one) => (one.value ?? value) === value && (one.effect ?? effect) === effect);
}

/**
 * @param {wit.Node} spec
 * @param {number} key
 */
function labelOf(spec, key) {
  return spec.labels.find((label) => label.key === key)?.value;
}

/**
 * @param {wit.NodeTerm} term
 * @param {wit.Node} spec
 */
function matches({ expressions, fields }, spec) {
  const results = expressions.map((one) => holds(one, labelOf(spec, one.key)));
  results.push(...fields.map((one) => holds(one, spec.name)));
  return results.length > 0 && results.every(Boolean);
}

/**
 * @param {wit.Requirement} requirement
 * @param {number | undefined} value
 */
function holds({ operator, values }, value) {
  if (value === undefined) return operator === "not-in" || operator === "does-not-exist";
  if (operator === "is-in" || operator === "not-in") return values.includes(value) === (operator === "is-in");
  if (operator === "exists" || operator === "does-not-exist") return operator === "exists";
  const [one, other] = [texts.get(value) ?? "", texts.get(values[0]) ?? ""];
  if (![one, other].every((text) => /^[-+]?\d+$/.test(text))) return false;
  return operator === "greater" ? BigInt(one) > BigInt(other) : BigInt(one) < BigInt(other);
}

/**
 * @param {number} pods
 * @param {wit.Resources} resources
 * @param {wit.Amount[]} extended
 */
function amounts(pods, { milliCpu, memory, ephemeralStorage }, extended) {
  /** @type {[Resource, bigint][]} */
  const all = [["pods", BigInt(pods)], ["cpu", milliCpu], ["memory", memory], ["ephemeral-storage", ephemeralStorage]];
  for (const { name, amount } of extended) all.push([name, amount]);
  return all;
}

/**
 * Adds the requests of a pod to the free resources of a node, or takes them with the sign -1.
 * @param {Node} node
 * @param {wit.PodClass} pod
 * @param {bigint} sign
 */
function account({ free }, pod, sign) {
  for (const [resource, amount] of amounts(1, pod.requests, pod.extended)) {
    free.set(resource, (free.get(resource) ?? 0n) + sign * amount);
  }
}

/** @param {number} pod */
function release(pod) {
  const node = nodes.get(nodeOf.get(pod) ?? 0);
  const of = node?.pods.get(pod);
  if (node && of) account(node, of, 1n);
  node?.pods.delete(pod);
  nodeOf.delete(pod);
}

/**
 * @param {number} pod
 * @param {number} classId
 * @param {number} nodeId
 */
function bind(pod, classId, nodeId) {
  const [of, node] = [classes.get(classId), nodes.get(nodeId)];
  if (!of || !node) throw new Refusal(`pod ${pod} has an unknown node or class`);
  release(pod);
  nodeOf.set(pod, nodeId);
  node.pods.set(pod, of);
  account(node, of, -1n);
}

/**
 * Stores a node, and counts its pods again.
 * @param {wit.Node} spec
 */
function setNode(spec) {
  const pods = nodes.get(spec.id)?.pods ?? [];
  nodes.set(spec.id, { spec, pods: new Map(), free: new Map(amounts(spec.pods, spec.allocatable, spec.extended)) });
  for (const [pod, of] of pods) bind(pod, of.id, spec.id);
}

/**
 * @param {wit.Pod} pod
 * @param {number} most
 * @returns {wit.Explanation}
 */
function explain(pod, most) {
  const of = classes.get(pod.class);
  if (!of) throw new Error(`pod ${pod.id} has an unknown class`);
  /** @type {Map<string, wit.TurnedDown>} */
  const excluded = new Map();
  const verdicts = [...nodes].map(([id, node]) => {
    /** @type {wit.Rule | undefined} */
    const rule = pod.pinned && pod.pinned !== id ? { tag: "node-name" } : against(of, node);
    if (!rule) return { node: id, against: [], scores: [], total: score(of, node) };
    const key = JSON.stringify(rule);
    excluded.set(key, { rule, nodes: (excluded.get(key)?.nodes ?? 0) + 1 });
    return { node: id, against: [rule], scores: [], total: 0n };
  });
  verdicts.sort((a, b) => a.against.length - b.against.length || Number(b.total - a.total) || a.node - b.node);
  const turnedDown = [...excluded].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, counted]) => counted);
  const node = verdicts[0]?.against.length === 0 ? verdicts[0].node : 0;
  return { node, refusal: { nodes: nodes.size, turnedDown, forItsGroup: false }, verdicts: verdicts.slice(0, most) };
}

/**
 * Places at least `least` of some pods, or none.
 * @param {wit.Pod[]} pods
 * @param {number} least
 */
function placeGroup(pods, least) {
  const results = pods.map((pod) => {
    release(pod.id);
    const result = explain(pod, 0);
    if (result.node) bind(pod.id, pod.class, result.node);
    return result;
  });
  if (results.filter((result) => result.node).length >= least) return results;
  pods.forEach((pod) => release(pod.id));
  const refusal = { nodes: nodes.size, turnedDown: [], forItsGroup: true };
  return results.map((result) => (result.node ? { ...result, node: 0, refusal } : result));
}

/** @type {typeof import("sampan:scheduler/policy@0.2.0")} */
export const decisions = {
  sync(base, next, changes) {
    if (base === 0n) [texts, classes, nodes, nodeOf].forEach((map) => map.clear());
    else if (base !== revision) throw new Refusal(`the mirror is at ${revision}, not at ${base}`);
    for (const { symbol, text } of changes.symbols) texts.set(symbol, text);
    const changed = changes.classes.some((one) => classes.has(one.id));
    for (const one of changes.classes) classes.set(one.id, one);
    if (changed) nodes.forEach((node) => setNode(node.spec));
    for (const id of changes.nodesGone) {
      nodes.get(id)?.pods.forEach((_, pod) => nodeOf.delete(pod));
      nodes.delete(id);
    }
    changes.nodes.forEach(setNode);
    changes.released.forEach(release);
    for (const bound of changes.bound) bind(bound.pod, bound.class, bound.node);
    for (const id of changes.classesGone) classes.delete(id);
    revision = next;
  },

  place(pods, groups) {
    /** @type {number[]} */
    const placed = [];
    /** @type {wit.Unplaced[]} */
    const unplaced = [];
    /** @type {string[]} */
    const refusals = [];
    while (placed.length < pods.length && placed.length * nodes.size < EVALUATIONS) {
      const first = placed.length;
      const { count, least } = groups.find((group) => group.first === first && group.count) ?? { count: 1, least: 0 };
      for (const { node, refusal } of placeGroup(pods.slice(first, first + count), least)) {
        if (!node) {
          const text = JSON.stringify(refusal);
          if (!refusals.includes(text)) refusals.push(text);
          const victims = new Uint32Array();
          unplaced.push({ pod: placed.length, refusal: refusals.indexOf(text), nominated: 0, victims });
        }
        placed.push(node);
      }
    }
    return { nodes: Uint32Array.from(placed), unplaced, refusals: refusals.map((text) => JSON.parse(text)) };
  },

  explain,
};
