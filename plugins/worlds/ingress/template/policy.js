// The decisions of the plugin `policy-name`.
import { ipv4 } from "./address.js";

export const SUMMARY = "Makes Services available at their own host names.";
const DOMAIN = "apps.example.com";

/** @import * as wit from "sampan:ingress/types@0.1.0" */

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

/** @type {typeof import("sampan:ingress/policy@0.1.0")} */
export const decisions = {
  watches: () => ["services"],

  tables: () => ["pools", "hosts"],

  start() {},

  /** Only an entry that was set may be removed. */
  plan(deltas) {
    /** @type {wit.Op[]} */
    const ops = [];
    for (const delta of deltas) {
      const key = delta.tag === "changed" ? delta.val.key : delta.val;
      const name = `${key.name}.${key.namespace}.${DOMAIN}`;
      /** @type {wit.HostName} */
      const host = { tag: "exact", val: name };
      const backend = delta.tag === "changed" && backendOf(delta.val.json);
      if (backend) {
        hosts.add(name);
        /** @type {wit.Route} */
        const route = { path: { tag: "prefix", val: "/" }, pool: name };
        ops.push({ tag: "set", val: { tag: "pool", val: { name, protocol: "http1", backends: [backend] } } });
        ops.push({ tag: "set", val: { tag: "host", val: { host, routes: [route] } } });
      } else if (hosts.delete(name)) {
        ops.push({ tag: "remove", val: { tag: "host", val: host } });
        ops.push({ tag: "remove", val: { tag: "pool", val: name } });
      }
    }
    return ops;
  },
};
