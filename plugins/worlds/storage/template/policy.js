// The decisions of the plugin `policy-name`.
import { Refusal } from "./log.js";

export const SUMMARY = "Each volume is a directory.";

/** @type {typeof import("sampan:storage/policy@0.1.0")} */
export const decisions = {
  create({ volume }) {
    if (volume.accessModes.some((mode) => mode.endsWith("-many"))) throw new Refusal("a directory is on one node");
    if (volume.parameters.length || volume.mountOptions.length) {
      throw new Refusal("a directory has no parameters and no mount options");
    }
    return { backing: { tag: "directory" }, bytes: volume.bytes };
  },

  clone() {
    throw new Refusal("a directory cannot be copied");
  },

  expand: (request) => request.volume.bytes,

  modify() {
    throw new Refusal("a directory has no parameters");
  },

  snapshot() {
    throw new Refusal("a directory cannot be copied");
  },

  delete: () => "erase",

  /** Is called for remote volumes only, like `detach` and `topology`. */
  attach() {},

  detach() {},

  topology: () => [],

  stage: () => ({ mountFlags: [] }),

  publish: () => "bind",

  capacity: (request) => ({ bytes: request.node.freeBytes }),

  health: (_request, _current, probe) => probe.failure,
};
