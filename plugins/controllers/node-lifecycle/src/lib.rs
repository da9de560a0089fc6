//! The controller `node-lifecycle`: taints nodes that are not ready or under pressure, and evicts the pods that do not
//! tolerate the taints.
mod taints;
mod zones;

use sampan_sdk::{
    Value, check_keys,
    controller::{Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    pod_model::{conditions, tolerations::tolerates, well_known::OUT_OF_SERVICE},
    serde_json::json,
    time,
};
use taints::{has_unready_taint, is_about_readiness};
use zones::RateLimits;

/// The fields to read of each pod.
const POD: &[&str] = &[
    "metadata",
    "spec.nodeName",
    "spec.tolerations",
    "status.phase",
    "status.conditions",
];

/// The maximum number of pods that are deleted or updated per plan.
const MAX_BATCH: usize = 500;

/// How long a pod without a matching toleration stays on a node that is not ready, in seconds; Kubernetes' default.
const EVICTION_SECONDS: u64 = 300;

/// Interval at which a node with an operator's `NoExecute` taint is searched for new pods, which do not trigger this controller.
const NEW_PODS_MS: u64 = 10_000;

#[derive(Default)]
pub struct NodeLifecycle {
    eviction_seconds: Option<u64>,
    limits: RateLimits,
}

impl Controller for NodeLifecycle {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "node-lifecycle",
            env!("CARGO_PKG_VERSION"),
            "Taints unready nodes and evicts their pods.",
        )
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        check_keys(config, &[&["evictionSeconds"][..], &RateLimits::KEYS].concat())?;
        let seconds = &config["evictionSeconds"];
        if !seconds.is_null() && seconds.as_u64().is_none() {
            return Err(format!(
                "evictionSeconds is {seconds}: expected a number of seconds, 0 or more"
            ));
        }
        self.limits = RateLimits::from_config(config)?;
        self.eviction_seconds = seconds.as_u64();
        Ok(())
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For("nodes")]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        if *key == zones::key() {
            return Ok(zones::reconcile(&self.limits, snapshot, now_ms));
        }
        let mut plan = Plan::default();
        plan.requeue_after(&zones::key(), zones::DEBOUNCE_MS);
        let Some(node) = snapshot.get(key) else {
            // Pods that have ended are kept, since their controllers count them.
            let lost = pods_on(key, snapshot);
            lost.iter()
                .take(MAX_BATCH)
                .for_each(|pod| force_delete(&mut plan, pod, "node no longer exists", now_ms));
            if lost.len() > MAX_BATCH {
                plan.requeue_after(key, 0);
            }
            return Ok(plan);
        };
        let taints = taints::desired(&node, taints::evicting(&node).is_some(), now_ms);
        taints::write(&mut plan, &node, &taints);
        emit_readiness_event(&mut plan, &node, &taints);
        let is_off = has_unready_taint(&taints) && taints.iter().any(|taint| taint["key"] == OUT_OF_SERVICE);
        if is_off {
            let pods = pods_on(key, snapshot);
            for pod in pods.iter().filter(|pod| pod.is_deleting()).take(MAX_BATCH) {
                force_delete(&mut plan, pod, "node is out of service", now_ms);
            }
            // The deletion of a pod does not trigger this controller.
            if !pods.is_empty() {
                plan.requeue_after(key, 1000);
            }
            if pods.iter().any(Object::is_deleting) {
                return Ok(plan);
            }
        }
        if has_unready_taint(&taints) && unready(&mut plan, key, snapshot, now_ms) {
            plan.requeue_after(key, 0);
        }
        let executing: Vec<&Value> = taints.iter().filter(|taint| taint["effect"] == "NoExecute").collect();
        if !executing.is_empty() {
            let takes_pods = !executing.iter().all(|taint| is_about_readiness(taint));
            let (mut next, mut evicted) = (if takes_pods { now_ms + NEW_PODS_MS } else { u64::MAX }, 0);
            for pod in pods_on(key, snapshot).iter().filter(|pod| !pod.is_deleting()) {
                match self.evicted_at(pod, &executing) {
                    // The next plan evicts the rest.
                    Some(at) if at <= now_ms && evicted == MAX_BATCH => next = now_ms,
                    Some(at) if at <= now_ms => {
                        evicted += 1;
                        evict(&mut plan, pod, has_unready_taint(&taints), now_ms);
                    }
                    at => next = next.min(at.unwrap_or(u64::MAX)),
                }
            }
            if next < u64::MAX {
                plan.requeue_after(key, next - now_ms);
            }
        }
        Ok(plan)
    }
}

/// Marks the pods of an unready node as not ready, so that they receive no connections. The node agent corrects this
/// when it is back. Returns whether there are more pods.
fn unready(plan: &mut Plan, node: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> bool {
    let ready: Vec<Object> = pods_on(node, snapshot)
        .into_iter()
        .filter(|pod| pod.has_condition("Ready", "True"))
        .collect();
    for pod in ready.iter().take(MAX_BATCH) {
        plan.patch_status(pod, unready_status(pod, now_ms));
    }
    ready.len() > MAX_BATCH
}

fn unready_status(pod: &Object, now_ms: u64) -> Value {
    let mut all = conditions::all(pod.status()).to_vec();
    if pod.has_condition("Ready", "True") {
        let unready = json!({
            "type": "Ready", "status": "False", "reason": "NodeNotReady", "message": "the pod's node is not ready",
            "lastTransitionTime": time::format(now_ms),
        });
        conditions::set(&mut all, unready);
    }
    json!({"conditions": all})
}

/// Deletes a pod that does not tolerate a taint.
fn evict(plan: &mut Plan, pod: &Object, is_node_unready: bool, now_ms: u64) {
    let event = format!("Marking for deletion Pod {}/{}", pod.key.namespace, pod.name());
    plan.normal(pod, "TaintManagerEviction", event);
    // A second write of the status would conflict with that of `unready`, so this one replaces it.
    plan.writes.retain(|write| write.key != pod.key);
    let unready = is_node_unready.then(|| unready_status(pod, now_ms));
    let status = unready.as_ref().unwrap_or(pod.status());
    let message = "Taint manager: deleting due to NoExecute taint";
    let conditions = disrupted(status, "DeletionByTaintManager", message, now_ms);
    plan.patch_status(pod, json!({"conditions": conditions}));
    plan.delete(pod);
}

/// Returns the conditions of a status with `DisruptionTarget`, which the failure policy of a Job reads.
fn disrupted(status: &Value, reason: &str, message: &str, now_ms: u64) -> Vec<Value> {
    let target = json!({"type": "DisruptionTarget", "status": "True", "reason": reason, "message": message,
        "lastTransitionTime": time::format(now_ms)});
    conditions::with_last(status, target)
}

/// Emits an event if a node became ready or not ready.
fn emit_readiness_event(plan: &mut Plan, node: &Object, taints: &[Value]) {
    // Only a node that has never been ready lacks the condition, or has this reason.
    let is_new = node
        .condition("Ready")
        .is_none_or(|ready| ready["reason"] == "NetworkPluginNotReady");
    let what = match (has_unready_taint(taints::of(node)), has_unready_taint(taints)) {
        (false, true) if !is_new => "NodeNotReady",
        (true, false) => "NodeReady",
        _ => return,
    };
    plan.normal(node, what, format!("Node {} status is now: {what}", node.name()));
}

/// Returns the pods of a node that have not ended.
fn pods_on(node: &Key, snapshot: &dyn Snapshot) -> Vec<Object> {
    let mut pods = snapshot.list(&Query::on_node(&node.name).only(POD));
    pods.retain(|pod| !pod.is_finished());
    pods
}

/// Deletes a pod of a node that is gone or off. No agent is left to terminate the pod, so its phase is set to
/// `Failed` first: an ended pod is deleted without a grace period.
fn force_delete(plan: &mut Plan, pod: &Object, why: &str, now_ms: u64) {
    let conditions = disrupted(pod.status(), "DeletionByPodGC", &format!("PodGC: {why}"), now_ms);
    plan.patch_status(
        pod,
        json!({"phase": "Failed", "reason": "NodeLost", "conditions": conditions}),
    );
    plan.delete(pod);
}

impl NodeLifecycle {
    /// Returns when a pod must be evicted; `None` if it tolerates all taints forever.
    fn evicted_at(&self, pod: &Object, taints: &[&Value]) -> Option<u64> {
        let tolerations = pod.spec()["tolerations"].as_array().cloned().unwrap_or_default();
        let bound = pod.condition("PodScheduled");
        let bound_ms = bound.and_then(|bound| time::parse(bound["lastTransitionTime"].as_str()?));
        let arrived_ms = bound_ms.unwrap_or_else(|| pod.created_ms());
        let until = |taint: &&Value| {
            let since = taints::added_ms(taint).max(arrived_ms);
            let borne: Vec<_> = tolerations
                .iter()
                .filter(|toleration| tolerates(toleration, taint))
                .collect();
            let seconds = if !borne.is_empty() {
                let seconds = borne.iter().filter_map(|t| t["tolerationSeconds"].as_i64());
                seconds.min().map(|seconds| seconds.max(0).cast_unsigned())
            } else if is_about_readiness(taint) {
                // The default for unready nodes. Other taints evict the pod immediately.
                Some(self.eviction_seconds.unwrap_or(EVICTION_SECONDS))
            } else {
                Some(0)
            };
            seconds.map(|seconds| since.saturating_add(seconds.saturating_mul(1000)))
        };
        taints.iter().filter_map(until).min()
    }
}

sampan_sdk::export_controller!(NodeLifecycle);

#[cfg(test)]
mod tests;
