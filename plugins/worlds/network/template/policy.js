// The decisions of the plugin `policy-name`.
import { ipv4 } from "./address.js";

export const SUMMARY = "Direct IPv4 routes between all nodes.";

/** @import * as wit from "sampan:network/types@0.1.0" */

/** @type {Map<string, wit.Range>} */
const ranges = new Map();
let ownNode = "";

/**
 * Returns the route to the pods of a node, once that has a range and an address.
 * @param {wit.Object} node
 * @returns {wit.Route | undefined}
 */
function routeTo({ key, json }) {
  /** @type {{spec?: {podCIDR?: string}, status?: {addresses?: {type: string, address: string}[]}}} */
  const { spec, status } = JSON.parse(json);
  const [base, prefix] = spec?.podCIDR?.split("/") ?? [];
  const address = ipv4(base);
  const underlay = ipv4(status?.addresses?.find((one) => one.type === "InternalIP")?.address);
  return address && underlay && { range: { address, prefix: Number(prefix) }, peer: key.name, via: key.name, underlay };
}

/** @type {typeof import("sampan:network/policy@0.1.0")} */
export const decisions = {
  watches: () => ["nodes"],

  tables: () => ["routes"],

  start(me) {
    ownNode = me.node;
  },

  /** Only an entry that was set may be removed. */
  plan(deltas) {
    /** @type {wit.Op[]} */
    const ops = [];
    for (const delta of deltas) {
      const { name } = delta.tag === "changed" ? delta.val.key : delta.val;
      const before = ranges.get(name);
      if (before) ops.push({ tag: "remove", val: { tag: "route", val: before } });
      ranges.delete(name);
      const route = delta.tag === "changed" && name !== ownNode && routeTo(delta.val);
      if (!route) continue;
      ranges.set(name, route.range);
      ops.push({ tag: "set", val: { tag: "route", val: route } });
    }
    return ops;
  },
};
