// The exports of the plugin `policy-name`.
import { Refusal, logExceptions } from "./log.js";
import { SUMMARY, decisions } from "./policy.js";

/** @type {typeof import("sampan:lifecycle/lifecycle@0.1.0")} */
export const lifecycle = logExceptions({
  describe: () => ({ name: "policy-name", version: "0.1.0", summary: SUMMARY }),

  /** Receives the `config` of the Plugin object, before any other call. */
  configure(config) {
    const [key] = Object.keys(JSON.parse(config));
    if (key !== undefined) throw new Refusal(`unknown key "${key}": the plugin has no configuration`);
  },
});

export const policy = logExceptions(decisions);
