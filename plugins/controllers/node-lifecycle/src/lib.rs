//! The controller `node-lifecycle`: taints nodes that are not ready or under pressure, and evicts the pods that do not
//! tolerate the taints.
mod taints;
mod zones;

use sampan_sdk::{
    Value, check_keys,
    controller::{Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    pod_model::{
        conditions,
        tolerations::tolerates,
        well_known::{EVICTION_CONFIGURATIONS, OUT_OF_SERVICE},
    },
    time,
    views::{EvictionConfiguration, NodeCondition, PodCondition, PodSpec, PodStatus, PodStatusBuilder, Taint},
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

/// Interval at which a node with an operator's `NoExecute` taint is searched for new pods, which do not trigger this controller.
const NEW_PODS_MS: u64 = 10_000;

#[derive(Default)]
pub struct NodeLifecycle {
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
        if config.get("evictionSeconds").is_some() {
            return Err("unknown key \"evictionSeconds\": it is a field of the EvictionConfiguration".to_owned());
        }
        check_keys(config, &RateLimits::KEYS)?;

        self.limits = RateLimits::from_config(config)?;
        Ok(())
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For("nodes"), Watch::For(EVICTION_CONFIGURATIONS)]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        if key.resource == EVICTION_CONFIGURATIONS {
            return Ok(requeue_evicting_nodes(snapshot));
        }
        if *key == zones::key() {
            return Ok(zones::reconcile(&self.limits, snapshot, now_ms));
        }

        let mut plan = Plan::default();
        plan.requeue_after(&zones::key(), zones::DEBOUNCE_MS);
        match snapshot.get(key) {
            Some(node) => reconcile_node(&mut plan, &node, snapshot, now_ms),
            None => delete_lost_pods(&mut plan, key, snapshot, now_ms),
        }
        Ok(plan)
    }
}

/// A new time of eviction also holds for the pods that are waiting for theirs.
fn requeue_evicting_nodes(snapshot: &dyn Snapshot) -> Plan {
    let mut plan = Plan::default();
    let nodes = snapshot.list(&Query::all("nodes").only(&["metadata.name", "spec.taints"]));
    for node in nodes.iter().filter(|node| taints::evicting(node).is_some()) {
        plan.requeue_after(&node.key, 0);
    }
    plan
}

/// Deletes the pods of a node that is gone. Those that have ended are kept, since their controllers count them.
fn delete_lost_pods(plan: &mut Plan, node: &Key, snapshot: &dyn Snapshot, now_ms: u64) {
    let lost = pods_on(node, snapshot);
    for pod in lost.iter().take(MAX_BATCH) {
        force_delete(plan, pod, "node no longer exists", now_ms);
    }
    if lost.len() > MAX_BATCH {
        plan.requeue_after(node, 0);
    }
}

fn reconcile_node(plan: &mut Plan, node: &Object, snapshot: &dyn Snapshot, now_ms: u64) {
    let desired = taints::desired(node, taints::evicting(node).is_some(), now_ms);
    taints::write(plan, node, &desired);
    let taints = Vec::from_iter(desired.iter().map(Taint::new));
    let is_unready = has_unready_taint(&taints);
    emit_readiness_event(plan, node, is_unready);

    let is_off = is_unready && taints.iter().any(|taint| taint.key() == OUT_OF_SERVICE);
    if is_off && finish_deletions(plan, &node.key, snapshot, now_ms) {
        return;
    }
    if is_unready && unready(plan, &node.key, snapshot, now_ms) {
        plan.requeue_after(&node.key, 0);
    }
    evict_due_pods(plan, &node.key, &taints, snapshot, now_ms);
}

/// Ends the deleted pods of a node that is out of service. Returns whether there were any.
fn finish_deletions(plan: &mut Plan, node: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> bool {
    let pods = pods_on(node, snapshot);
    for pod in pods.iter().filter(|pod| pod.is_deleting()).take(MAX_BATCH) {
        force_delete(plan, pod, "node is out of service", now_ms);
    }

    // The deletion of a pod does not trigger this controller.
    if !pods.is_empty() {
        plan.requeue_after(node, 1000);
    }
    pods.iter().any(Object::is_deleting)
}

/// Evicts the pods whose tolerations of `NoExecute` taints have run out, and requeues the node for the next.
fn evict_due_pods(plan: &mut Plan, node: &Key, taints: &[Taint<'_>], snapshot: &dyn Snapshot, now_ms: u64) {
    let executing = Vec::from_iter(taints.iter().copied().filter(|taint| taint.effect() == "NoExecute"));
    if executing.is_empty() {
        return;
    }

    let default_seconds = eviction_seconds(snapshot);
    let takes_pods = !executing.iter().copied().all(is_about_readiness);
    let mut next = if takes_pods { now_ms + NEW_PODS_MS } else { u64::MAX };
    let mut evicted = 0;
    for pod in pods_on(node, snapshot).iter().filter(|pod| !pod.is_deleting()) {
        match evicted_at(pod, &executing, default_seconds) {
            // The next plan evicts the rest.
            Some(at) if at <= now_ms && evicted == MAX_BATCH => next = now_ms,
            Some(at) if at <= now_ms => {
                evicted += 1;
                evict(plan, pod, has_unready_taint(taints), now_ms);
            }
            at => next = next.min(at.unwrap_or(u64::MAX)),
        }
    }

    if next < u64::MAX {
        plan.requeue_after(node, next - now_ms);
    }
}

/// Returns how long a pod without a matching toleration stays on a node that is not ready.
fn eviction_seconds(snapshot: &dyn Snapshot) -> u64 {
    let stored = snapshot.get(&Key::new(EVICTION_CONFIGURATIONS, "", "default"));
    let json = stored.map(|stored| stored.json).unwrap_or_default();
    EvictionConfiguration::new(&json)
        .eviction_seconds()
        .max(0)
        .cast_unsigned()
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
        let unready = PodCondition::builder()
            .type_("Ready")
            .status("False")
            .reason("NodeNotReady")
            .message("the pod's node is not ready")
            .last_transition_time(time::format(now_ms));
        conditions::set(&mut all, unready.build());
    }
    with_conditions(&all).build()
}

fn with_conditions(all: &[Value]) -> PodStatusBuilder {
    let conditions = all.iter().map(|condition| PodCondition::new(condition).to_builder());
    PodStatus::builder().conditions(Vec::from_iter(conditions))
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
    plan.patch_status(
        pod,
        disrupted(status, "DeletionByTaintManager", message, now_ms).build(),
    );

    plan.delete(pod);
}

/// Returns a patch of a status with the condition `DisruptionTarget`, which the failure policy of a Job reads.
fn disrupted(status: &Value, reason: &str, message: &str, now_ms: u64) -> PodStatusBuilder {
    let target = PodCondition::builder()
        .type_("DisruptionTarget")
        .status("True")
        .reason(reason)
        .message(message)
        .last_transition_time(time::format(now_ms));
    with_conditions(&conditions::with_last(status, target.build()))
}

/// Emits an event if a node became ready or not ready.
fn emit_readiness_event(plan: &mut Plan, node: &Object, is_unready: bool) {
    let what = match (has_unready_taint(&taints::of(node).to_vec()), is_unready) {
        (false, true) if !is_new(node) => "NodeNotReady",
        (true, false) => "NodeReady",
        _ => return,
    };
    plan.normal(node, what, format!("Node {} status is now: {what}", node.name()));
}

/// Returns whether a node has never been ready. Only such a node lacks the condition, or has this reason.
fn is_new(node: &Object) -> bool {
    let ready = node.condition("Ready").map(NodeCondition::new);
    ready.is_none_or(|ready| ready.reason() == "NetworkPluginNotReady")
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
    let status = disrupted(pod.status(), "DeletionByPodGC", &format!("PodGC: {why}"), now_ms);
    plan.patch_status(pod, status.phase("Failed").reason("NodeLost").build());
    plan.delete(pod);
}

/// Returns when a pod must be evicted; `None` if it tolerates all taints forever. `default_seconds` holds for the taints of
/// unready nodes, and other taints evict a pod without a toleration at once.
fn evicted_at(pod: &Object, taints: &[Taint<'_>], default_seconds: u64) -> Option<u64> {
    let tolerations = PodSpec::new(pod.spec()).tolerations();
    let bound = pod.condition("PodScheduled").map(PodCondition::new);
    let bound_ms = bound.and_then(|bound| time::parse(bound.last_transition_time()?));
    let arrived_ms = bound_ms.unwrap_or_else(|| pod.created_ms());

    let until = |taint: Taint<'_>| {
        let matching = tolerations.iter().filter(|one| tolerates(one.json(), taint.json()));
        let seconds = match matching.clone().next() {
            Some(_) => matching
                .filter_map(|one| one.toleration_seconds())
                .min()?
                .max(0)
                .cast_unsigned(),
            None if is_about_readiness(taint) => default_seconds,
            None => 0,
        };
        let since = taints::added_ms(taint).max(arrived_ms);
        Some(since.saturating_add(seconds.saturating_mul(1000)))
    };
    taints.iter().copied().filter_map(until).min()
}

sampan_sdk::export_controller!(NodeLifecycle);

#[cfg(test)]
mod tests;
