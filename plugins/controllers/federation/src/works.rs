//! Reads Works. `spec.objects` lists why each manifest is in a Work, so that a policy can respect the Works of others
//! without reading their manifests.
use crate::{POLICIES, WORKS};
use federation_model::{CLUSTER, NAMESPACE, RETAINS, object_id, views::WorkSpec};
use sampan_sdk::controller::{Key, Object, Plan, Query, Snapshot};
use serde_json::{Value, json};

/// The label of a Work with the namespace of its policy.
pub const POLICY_NAMESPACE: &str = "federation.sampan.dev/namespace";

/// The lists by which [`of_others`] finds Works.
pub const SELECTED: &str = "spec.objects.selected";
pub const RETAINED: &str = "spec.objects.retained";
pub const IN_USE: &str = "spec.objects.inUse";

/// Why a policy has an object. Of two roles the first counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Selected,
    Dependency,
    /// A dependency for which an object of the member's own will do.
    Optional,
}

/// An object in a Work.
pub struct Item {
    pub id: String,
    pub manifest: Value,
    pub role: Role,
    /// Why it stays, although the policy no longer gives it to the member.
    pub retained: Option<String>,
}

impl Item {
    pub fn new(manifest: Value, role: Role) -> Self {
        Item {
            id: object_id(&manifest),
            manifest,
            role,
            retained: None,
        }
    }
}

/// Returns the key of a policy's Work for a member. Only the last part of the name can have dots.
pub fn work_key(cluster: &str, policy: &Key) -> Key {
    let name = format!("{cluster}.{}.{}", policy.namespace, policy.name);
    Key::new(WORKS, NAMESPACE, &name)
}

/// Returns the member and the policy of a Work.
pub fn parse_name(name: &str) -> Option<(&str, Key)> {
    let (cluster, policy) = name.split_once('.')?;
    let (namespace, name) = policy.split_once('.')?;
    Some((cluster, Key::new(POLICIES, namespace, name)))
}

/// Returns the objects of a Work's spec that are not among `wanted`.
pub fn others_than(spec: WorkSpec<'_>, wanted: &[Item]) -> Vec<Item> {
    let item = |manifest: &Value| {
        let id = object_id(manifest);
        let role = if spec.objects().dependencies().contains(&id) {
            Role::Dependency
        } else if spec.objects().optional().contains(&id) {
            Role::Optional
        } else {
            Role::Selected
        };
        wanted
            .iter()
            .all(|item| item.id != id)
            .then(|| Item::new(manifest.clone(), role))
    };
    spec.manifests().iter().filter_map(item).collect()
}

/// Requeues the policies of a namespace whose Works retain objects. Some of these policies are deleted.
pub fn requeue_retaining(namespace: &str, snapshot: &dyn Snapshot, plan: &mut Plan) {
    let query = Query::in_namespace(WORKS, NAMESPACE).matching_labels(&json!({RETAINS: namespace}));
    for work in snapshot.list(&query.only(&["kind"])) {
        if let Some((_, policy)) = parse_name(work.name()) {
            plan.requeue_after(&policy, 0);
        }
    }
}

/// Returns the Works of the namespace's other policies that have an object in a list of `spec.objects`, each with its policy and
/// without its manifests. Without a `cluster` they are those of all members.
pub fn of_others(
    policy: &Key,
    cluster: Option<&str>,
    list: &str,
    id: &str,
    snapshot: &dyn Snapshot,
) -> Vec<(Object, Key)> {
    let mut labels = json!({POLICY_NAMESPACE: policy.namespace});
    if let Some(cluster) = cluster {
        labels[CLUSTER] = json!(cluster);
    }
    let query = Query::in_namespace(WORKS, NAMESPACE)
        .matching_labels(&labels)
        .with_field(list, id);
    let of_other = |work: Object| {
        let (_, other) = parse_name(work.name())?;
        (other != *policy && !work.is_deleting()).then_some((work, other))
    };
    let found = snapshot.list(&query.only(&["metadata.deletionTimestamp", "spec.objects"]));
    found.into_iter().filter_map(of_other).collect()
}
