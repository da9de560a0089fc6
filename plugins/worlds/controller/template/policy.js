// The decisions of the plugin `policy-name`.
import { log } from "./log.js";

export const SUMMARY = "Annotates each namespace with the number of its pods.";
const ANNOTATION = "example.com/pods";

/** @type {typeof import("sampan:controller/policy@0.1.0")} */
export const decisions = {
  watches: () => [{ resource: "namespaces", mapping: "itself" }],

  /** An object in its desired state must cause no write, since each write triggers the controller again. */
  reconcile(keys, snapshot) {
    /** @type {import("sampan:controller/types@0.1.0").Plan} */
    const plan = { writes: [], events: [], wakeUps: [] };
    for (const key of keys) {
      const namespace = snapshot.get(key);
      if (!namespace) continue;
      const pods = String(snapshot.count({ resource: "pods", namespace: key.name, labels: [] }));
      if (JSON.parse(namespace.json).metadata.annotations?.[ANNOTATION] !== pods) {
        log("info", `${key.name} has ${pods} pods`);
        const patch = JSON.stringify({ metadata: { annotations: { [ANNOTATION]: pods } } });
        plan.writes.push({ key, operation: { tag: "patch", val: patch }, expect: namespace.revision });
      }
      plan.wakeUps.push({ key, afterMs: 10_000n });
    }
    return plan;
  },
};
