//! Limits what a node changes in the objects that it may write, as Kubernetes' admission plugin NodeRestriction does. Labels and
//! taints keep pods, and with them their Secrets, off a node.
use crate::pki::Identity;
use sampan_api::{
    ApiError, Cause, Key, Object, Operation, Reason, Write, dual_stack,
    json::FieldValue,
    pod_model::well_known,
    storage,
    views::{
        List, MaintenanceStatus, MemberStatus, NodeSpec, NodeStatus, ObjectMeta,
        PersistentVolumeClaimStatus as ClaimStatus, Taint, View,
    },
};
use sampan_replica::peers;
use sampan_state::Snapshot;
use serde_json::Value;

/// The resources of which a node writes only the status.
const REPORTED: [&str; 5] = [
    "pods",
    storage::CLAIMS,
    storage::VOLUMES,
    storage::SNAPSHOTS,
    well_known::MAINTENANCES,
];

/// The fields of a claim's status that an expansion on the node changes.
const OF_EXPANSION: [&str; 4] = [
    ClaimStatus::CAPACITY.name,
    ClaimStatus::CONDITIONS.name,
    ClaimStatus::ALLOCATED_RESOURCES.name,
    ClaimStatus::ALLOCATED_RESOURCE_STATUSES.name,
];

/// The labels of Kubernetes' domains that a kubelet may set.
const KUBELET_LABELS: [&str; 10] = [
    well_known::HOSTNAME,
    well_known::OS,
    well_known::ARCHITECTURE,
    well_known::ZONE,
    well_known::REGION,
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    well_known::BETA_ZONE,
    well_known::BETA_REGION,
];

/// A node that runs in a server has this label.
pub const CONTROL_PLANE: &str = well_known::CONTROL_PLANE;

/// Returns whether the right to a write depends on the stored object.
pub fn applies(who: &Identity, write: &Write) -> bool {
    who.node().is_some()
        && match (&*write.key.resource, &write.operation) {
            ("nodes", Operation::Merge(patch)) => !is_always_allowed(patch),
            (resource, _) => resource == "nodes" || REPORTED.contains(&resource),
        }
}

/// Returns whether a patch of a Node has only annotations, and labels that are not reserved.
fn is_always_allowed(patch: &Value) -> bool {
    fn all(map: &Value, holds: impl Fn(&str, &Value) -> bool) -> bool {
        map.is_object() && map.entries().all(|(name, value)| holds(name, value))
    }
    let is_free = |field: &str, value: &Value| {
        field == ObjectMeta::ANNOTATIONS.name
            || (field == ObjectMeta::LABELS.name && all(value, |label, _| !is_reserved(label)))
    };
    all(patch, |field, value| field == "metadata" && all(value, is_free))
}

pub fn check(
    who: &Identity,
    key: &Key,
    stored: Option<&Object>,
    next: &Object,
    state: &Snapshot,
) -> Result<(), ApiError> {
    let changed = match (who.node(), &*key.resource, stored) {
        (node, "nodes", _) => {
            // Until a new server has reported, its agent may create the Node. That of a machine that has joined exists.
            let is_of_server = node == Some(&*key.name) && runs_agent(&key.name, state).unwrap_or(stored.is_none());
            // `--pod-cidr` gives the node of a server a larger range.
            if let Some(stored) = stored.filter(|_| !is_of_server) {
                check_range(stored, next)?;
            }
            node.and_then(|_| protected_in_node(stored, next, is_of_server))
        }
        (Some(node), well_known::MAINTENANCES, Some(stored)) => protected_in_maintenance(node, stored, next),
        (Some(_), resource, Some(stored)) if REPORTED.contains(&resource) => {
            protected_in_report(resource, stored, next)
        }
        _ => None,
    };

    let Some((node, what)) = who.node().zip(changed) else {
        return Ok(());
    };
    let message = format!(
        "{} {:?} is forbidden: node {node:?} is not allowed to modify {what}",
        key.resource, key.name
    );
    Err(ApiError::new(Reason::Forbidden, message))
}

/// Returns whether a server of this name runs a node of its own; `None` if it has not reported that.
pub fn runs_agent(name: &str, state: &Snapshot) -> Option<bool> {
    let member = state.get(&Key::new(peers::RESOURCE, "", name));
    member.map_or(Some(false), |member| {
        MemberStatus::new(&member.field_value("status")).runs_agent()
    })
}

/// The pods of a node keep their addresses, so routes to another range would miss them.
fn check_range(stored: &Object, next: &Object) -> Result<(), ApiError> {
    let range = dual_stack::of_machine(stored);
    if range.is_none() || range == dual_stack::of_machine(next) {
        return Ok(());
    }
    let why = "may not change once it is set: delete the node, and join it again";
    let message = format!("Node {:?} is invalid", stored.metadata.name);
    Err(ApiError::invalid(message, vec![Cause::new("spec.podCIDR", why)]))
}

/// Returns whether only others may set a label of a Node.
pub fn is_reserved(label: &str) -> bool {
    let prefix = label.split_once('/').map_or("", |(prefix, _)| prefix);
    let is_in = |domain: &str| {
        prefix
            .strip_suffix(domain)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    let is_of_kubelet =
        KUBELET_LABELS.contains(&label) || is_in("node.kubernetes.io") || is_in("kubelet.kubernetes.io");
    (is_in("kubernetes.io") || is_in("k8s.io")) && !is_of_kubelet
}

/// Returns a changed part of a Node that its agent may not change.
fn protected_in_node(stored: Option<&Object>, next: &Object, is_of_server: bool) -> Option<String> {
    let empty = Object::default();
    let old = &stored.unwrap_or(&empty).metadata;
    let new = &next.metadata;

    let labels = old.labels.keys().chain(new.labels.keys());
    let mut reserved = labels.filter(|label| is_reserved(label) && !(is_of_server && *label == CONTROL_PLANE));
    if let Some(label) = reserved.find(|label| old.labels.get(*label) != new.labels.get(*label)) {
        return Some(format!("the label {label}"));
    }

    // Its absence would let the node add taints again.
    if stored.is_some_and(has_info) && !has_info(next) {
        return Some("status.nodeInfo by removing it".to_owned());
    }

    first_changed([
        ("taints", !stored.is_none_or(|stored| keeps_taints(stored, next))),
        ("ownerReferences", old.owner_references != new.owner_references),
        // A finalizer would keep the node from being deleted.
        ("finalizers", old.finalizers != new.finalizers),
    ])
}

fn has_info(node: &Object) -> bool {
    NodeStatus::new(&node.field_value("status")).has(NodeStatus::NODE_INFO)
}

fn keeps_taints(stored: &Object, next: &Object) -> bool {
    let specs = [stored, next].map(|node| node.field_value("spec"));
    let [old, new] = specs.each_ref().map(|spec| NodeSpec::new(spec).taints());

    // Taints that cannot be read must not count as none.
    if List::<Taint<'_>>::SHAPE.check(old.json()).is_err() {
        return old == new;
    }

    // A join creates the Node that a kubelet would create, with taints of its choice.
    let adds = old.len() < new.len() && !has_info(stored);
    (old.len() == new.len() || adds) && old.iter().zip(new).all(|(old, new)| is_kept(old, new))
}

/// The servers add `timeAdded` to a stored taint that lacks it.
fn is_kept(old: Taint<'_>, new: Taint<'_>) -> bool {
    let keeps_time = old.time_added().is_none_or(str::is_empty) || old.time_added() == new.time_added();
    keeps_time && old.key() == new.key() && old.value() == new.value() && old.effect() == new.effect()
}

/// Returns a changed part of an object that is not the node's to report.
fn protected_in_report(resource: &str, stored: &Object, next: &Object) -> Option<String> {
    let others = |claim: &Object| {
        let mut status = claim.field_value("status").as_object().cloned().unwrap_or_default();
        status.retain(|field, _| !OF_EXPANSION.contains(&field.as_str()));
        status
    };
    first_changed([
        ("labels", stored.metadata.labels != next.metadata.labels),
        // That of a pod can name a Secret, and that of a volume can move its data.
        ("annotations", stored.metadata.annotations != next.metadata.annotations),
        (
            "the status, except for an expansion",
            resource == storage::CLAIMS && others(stored) != others(next),
        ),
    ])
}

/// Returns a changed part of a Maintenance other than the report on the node's own step.
fn protected_in_maintenance(node: &str, stored: &Object, next: &Object) -> Option<String> {
    let statuses = [stored, next].map(|maintenance| maintenance.field_value("status"));
    let [old, new] = statuses.each_ref().map(MaintenanceStatus::new);
    let others = |status: MaintenanceStatus<'_>| {
        let mut fields = status.json().as_object().cloned().unwrap_or_default();
        fields.remove(MaintenanceStatus::REPORT.name);
        fields
    };
    let is_own = old.step().node() == node && new.report().step() == old.step().id();
    first_changed([
        ("the report on another step", !is_own),
        ("the status, except for its report", others(old) != others(new)),
        (
            "its report beyond 64 KiB",
            new.report().json().to_string().len() > 64 << 10,
        ),
    ])
}

fn first_changed(parts: [(&str, bool); 3]) -> Option<String> {
    parts
        .into_iter()
        .find_map(|(name, is_changed)| is_changed.then(|| name.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_writes_only_the_report_on_its_own_step() {
        let maintenance = |phase: &str, reported: &str| {
            let step = serde_json::json!({"id": "2", "node": "n1"});
            let status = serde_json::json!({"phase": phase, "step": step, "report": {"step": reported}});
            Object::default().with_field("status", &status)
        };
        let may = |node, next| protected_in_maintenance(node, &maintenance("Running", "1"), &next).is_none();
        assert!(may("n1", maintenance("Running", "2")));
        assert!(!may("n2", maintenance("Running", "2")));
        assert!(!may("n1", maintenance("Running", "3")));
        assert!(!may("n1", maintenance("Succeeded", "2")));
    }

    #[test]
    fn a_node_cannot_remove_taints_that_are_unreadable() {
        let node = |taints: Value| Object::default().with_field("spec", &serde_json::json!({"taints": taints}));
        let stored = node(serde_json::json!({"key": "dedicated", "effect": "NoSchedule"}));
        assert!(keeps_taints(&stored, &stored));
        assert!(!keeps_taints(&stored, &node(Value::Null)));
    }
}
