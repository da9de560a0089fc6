//! The taints that follow from a node's conditions.
use sampan_sdk::{
    Value,
    controller::{Object, Plan},
    pod_model::well_known::{NOT_READY, UNREACHABLE, UNSCHEDULABLE},
    serde_json::json,
    time,
    views::{List, NodeSpec, Taint},
};

/// Conditions that keep new pods away while they are true, with their taints.
const PRESSURES: [(&str, &str); 3] = [
    ("MemoryPressure", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "node.kubernetes.io/pid-pressure"),
];

/// A `timeAdded` that is further in the future comes from a wrong clock, and is replaced.
pub const MAX_CLOCK_SKEW_MS: u64 = 60_000;

/// Returns the taints that a node has.
pub fn of(node: &Object) -> List<'_, Taint<'_>> {
    NodeSpec::new(node.spec()).taints()
}

pub fn is_about_readiness(taint: Taint<'_>) -> bool {
    [NOT_READY, UNREACHABLE].contains(&taint.key())
}

pub fn has_unready_taint(taints: &[Taint<'_>]) -> bool {
    taints.iter().copied().any(is_about_readiness)
}

/// Returns the taint that evicts pods because the node is not ready.
pub fn evicting(node: &Object) -> Option<Taint<'_>> {
    let mut taints = of(node).iter();
    taints.find(|taint| is_about_readiness(*taint) && taint.effect() == "NoExecute")
}

/// Returns `timeAdded` in milliseconds of Unix time, or 0.
pub fn added_ms(taint: Taint<'_>) -> u64 {
    taint.time_added().and_then(time::parse).unwrap_or(0)
}

/// Returns the desired taints of a node. An unready node gets the effect `NoExecute` only if `evicts` is set. Taints that others
/// have set stay, in the same order.
pub fn desired(node: &Object, evicts: bool, now_ms: u64) -> Vec<Value> {
    let wanted = wanted(node, evicts);
    let is = |taint: Taint<'_>, (key, effect): (&str, &str)| taint.key() == key && taint.effect() == effect;
    let stays = |taint: &Taint<'_>| !is_ours(taint.key()) || wanted.iter().any(|one| is(*taint, *one));
    let mut taints = Vec::from_iter(of(node).iter().filter(stays).map(|taint| taint.json().clone()));

    for (key, effect) in wanted {
        if !taints.iter().any(|taint| is(Taint::new(taint), (key, effect))) {
            let mut taint = json!({"key": key, "effect": effect});
            if effect == "NoExecute" {
                taint[Taint::TIME_ADDED] = json!(time::format(now_ms));
            }
            taints.push(taint);
        }
    }

    for taint in &mut taints {
        if added_ms(Taint::new(taint)) > now_ms + MAX_CLOCK_SKEW_MS {
            taint[Taint::TIME_ADDED] = json!(time::format(now_ms));
        }
    }
    taints
}

/// Returns the key and the effect of each taint that follows from a node's state.
fn wanted(node: &Object, evicts: bool) -> Vec<(&'static str, &'static str)> {
    let mut wanted = Vec::new();
    if NodeSpec::new(node.spec()).unschedulable() {
        wanted.push((UNSCHEDULABLE, "NoSchedule"));
    }

    for (condition, key) in PRESSURES {
        if node.has_condition(condition, "True") {
            wanted.push((key, "NoSchedule"));
        }
    }

    if !node.has_condition("Ready", "True") {
        let is_heard = node.has_condition("Ready", "False");
        let key = if is_heard { NOT_READY } else { UNREACHABLE };
        wanted.push((key, "NoSchedule"));
        wanted.extend(evicts.then_some((key, "NoExecute")));
    }
    wanted
}

/// Returns whether this controller sets and removes the taints with a key.
fn is_ours(key: &str) -> bool {
    [NOT_READY, UNREACHABLE, UNSCHEDULABLE].contains(&key) || PRESSURES.iter().any(|(_, own)| *own == key)
}

/// Sets a node's taints, unless it has these.
pub fn write(plan: &mut Plan, node: &Object, taints: &[Value]) {
    if of(node).as_slice() != taints {
        let taints_or_none = if taints.is_empty() { Value::Null } else { json!(taints) };
        plan.patch(node, json!({"spec": {"taints": taints_or_none}}));
    }
}
