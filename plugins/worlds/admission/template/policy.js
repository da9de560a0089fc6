// The decisions of the plugin `policy-name`.
import { log } from "./log.js";

export const SUMMARY = "Deployments have a team.";

/** @type {typeof import("sampan:admission/policy@0.1.0")} */
export const decisions = {
  rules: () => [{ operations: ["create"], resources: ["deployments.apps"], mutates: false }],

  /** Is called for rules with `mutates`. Returns the whole object as JSON, or nothing to leave it. */
  mutate: () => undefined,

  validate(request) {
    if (JSON.parse(request.object ?? "{}").metadata?.labels?.team !== undefined) return { warnings: [] };
    log("info", `${request.name} has no team`);
    return { denial: "add the label team to the Deployment", warnings: [] };
  },
};
