// The decisions of the plugin `policy-name`.
import { Refusal } from "./log.js";

export const SUMMARY = "The lowest address that is free.";

/** @type {Map<string, number>} */
const byUid = new Map();
let range = { first: 0, end: 0, reserved: [0] };

/** @type {typeof import("sampan:ipam/policy@0.1.0")} */
export const decisions = {
  start(me) {
    range = { first: me.base, end: me.base + 2 ** (32 - me.prefix), reserved: [...me.reserved] };
  },

  keep(holders) {
    for (const holder of holders) byUid.set(holder.pod.uid, holder.address);
  },

  claim(pod) {
    const taken = new Set([...range.reserved, ...byUid.values()]);
    let address = range.first;
    while (taken.has(address)) address += 1;
    if (address >= range.end) throw new Refusal("no address is free");
    byUid.set(pod.uid, address);
    return address;
  },

  release(uid) {
    byUid.delete(uid);
  },
};
