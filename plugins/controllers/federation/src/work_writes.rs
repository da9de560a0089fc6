//! Writes the Work of a policy for a member.
use crate::{
    WORKS,
    members::{MemberCluster, RETURN_STEPS, State},
    problem::Problem,
    works::{Item, POLICY_NAMESPACE, Role, work_key},
};
use federation_model::{API_VERSION, CLUSTER, FINALIZER, NAMESPACE, RETAINS};
use sampan_sdk::controller::{Key, Object, Plan};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The servers' limit of an object, less some room for the metadata and the status.
const MAX_SPEC_BYTES: usize = 1_560_000;

/// The next content of a Work.
pub struct Content {
    pub items: Vec<Item>,
    /// The objects that pods of the items may use, in whichever Work they are.
    pub in_use: BTreeSet<String>,
}

pub fn are_written(plan: &Plan) -> bool {
    plan.writes.iter().any(|write| write.key.resource == WORKS)
}

/// Creates, changes or deletes the Work of a policy for a member.
pub fn write(policy: &Key, member: &MemberCluster, content: Content, plan: &mut Plan) -> Result<(), Problem> {
    if member.state == State::Excluded && content.items.is_empty() {
        member.work.iter().for_each(|work| plan.delete(work));
        return Ok(());
    }

    let cluster = member.cluster.name();
    // The workloads are last, and the other objects mostly stay for their sake.
    let reason = |item: &Item| item.retained.as_ref().map(|reason| format!("{}: {reason}", item.id));
    let reason = content.items.iter().rev().find_map(reason);

    let spec = spec(content, member);
    if spec != *member.spec().json() && spec.to_string().len() > MAX_SPEC_BYTES {
        let message = format!("{cluster}: the objects have over 1.5 MB together: divide them among several policies");
        return Err(Problem::new("TooLarge", &message));
    }

    let mut labels = json!({CLUSTER: cluster, POLICY_NAMESPACE: policy.namespace});
    if let Some(work) = &member.work {
        labels[RETAINS] = json!(reason.as_ref().map(|_| &policy.namespace));
        let metadata = json!({"labels": labels, "annotations": {RETAINS: reason}});
        // The worker writes the status at any time, and its writes must not delay a change.
        let work = Object {
            revision: 0,
            ..work.clone()
        };
        plan.patch(&work, json!({"metadata": metadata, "spec": spec}));
    } else {
        let metadata = json!({"name": work_key(cluster, policy).name, "labels": labels, "finalizers": [FINALIZER]});
        let work = json!({"apiVersion": API_VERSION, "kind": "Work", "metadata": metadata, "spec": spec});
        plan.create(WORKS, NAMESPACE, work);
    }
    Ok(())
}

fn spec(Content { items, in_use }: Content, member: &MemberCluster) -> Value {
    let ids = |holds: fn(&Item) -> bool| -> Vec<&String> {
        items.iter().filter(|item| holds(item)).map(|item| &item.id).collect()
    };
    let objects = json!({
        "selected": ids(|item| item.role == Role::Selected),
        "dependencies": ids(|item| item.role == Role::Dependency),
        "optional": ids(|item| item.role == Role::Optional),
        "retained": ids(|item| item.retained.is_some()),
        "inUse": in_use,
    });
    let mut spec =
        json!({"objects": objects, "evicted": member.steps < RETURN_STEPS, "selectedMembers": member.selected});
    spec["manifests"] = items.into_iter().map(|item| item.manifest).collect();
    spec
}
