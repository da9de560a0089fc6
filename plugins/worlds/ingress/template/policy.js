// The decisions of the plugin `policy-name`.
import { ipv4 } from "./address.js";

export const SUMMARY = "Makes Services available at their own host names.";
const DOMAIN = "apps.example.com";

/** @import * as wit from "sampan:ingress/types@0.2.0" */

/** @type {Set<string>} */
const hosts = new Set();

/**
 * Returns the cluster IP of a Service with a port named `http`.
 * @param {string} json
 * @returns {wit.Backend | undefined}
 */
function backendOf(json) {
  /** @type {{spec?: {clusterIP?: string, ports?: {name?: string, port: number}[]}}} */
  const { spec } = JSON.parse(json);
  const address = ipv4(spec?.clusterIP);
  const http = spec?.ports?.find((port) => port.name === "http");
  return address && http && { address, port: http.port, weight: 1 };
}

/**
 * Returns a route that passes all requests to a pool, unchanged.
 * @param {wit.RouteKey} key
 * @param {string} pool
 * @returns {wit.Route}
 */
function routeTo(key, pool) {
  const targets = [{ pool, weight: 1, requestHeaders: [], responseHeaders: [] }];
  return {
    key,
    name: pool,
    fallback: false,
    order: new BigUint64Array(),
    path: { tag: "prefix", val: "/" },
    conditions: [],
    access: { httpsOnly: false, denied: [], satisfyAny: false },
    limits: { rates: [], exempt: [] },
    action: { tag: "forward", val: { targets, requestHeaders: [], mirrors: [], timeouts: {} } },
    responseHeaders: [],
  };
}

/** @type {typeof import("sampan:ingress/policy@0.2.0")} */
export const decisions = {
  watches: () => ["services"],

  tables: () => ["pools", "routes"],

  start() {},

  /** Only an entry that was set may be removed. */
  plan(deltas) {
    /** @type {wit.Op[]} */
    const ops = [];
    for (const delta of deltas) {
      const key = delta.tag === "changed" ? delta.val.key : delta.val;
      const name = `${key.name}.${key.namespace}.${DOMAIN}`;
      // The node's ports 80 and 443 use the group with the empty name.
      /** @type {wit.RouteKey} */
      const route = { group: "", host: { tag: "exact", val: name }, id: name };
      const backend = delta.tag === "changed" && backendOf(delta.val.json);
      if (backend) {
        hosts.add(name);
        ops.push({ tag: "set", val: { tag: "pool", val: { name, protocol: "http1", backends: [backend] } } });
        ops.push({ tag: "set", val: { tag: "route", val: routeTo(route, name) } });
      } else if (hosts.delete(name)) {
        ops.push({ tag: "remove", val: { tag: "route", val: route } });
        ops.push({ tag: "remove", val: { tag: "pool", val: name } });
      }
    }
    return ops;
  },
};
