//! Keeps the default roles and bindings. The controller `role-aggregation` keeps the rules of aggregated ClusterRoles.
mod defaults;

use sampan_api::{ApiError, Key, Object, Operation, Plan, Selection, Write, rbac};
use sampan_replica::{
    ReplicaHandle,
    leader_loop::{Changed, LeaderLoop},
};
use sampan_state::Snapshot;
use serde_json::Value;
use std::{collections::BTreeSet, sync::LazyLock, time::Duration};
use tokio_util::sync::CancellationToken;

static DEFAULT_KEYS: LazyLock<BTreeSet<Key>> = LazyLock::new(|| {
    let objects = defaults::objects(false).unwrap_or_default();
    objects.iter().filter_map(|object| object.key().ok()).collect()
});

/// Keeps the roles whenever this member leads, until the server closes.
pub async fn keep(replica: ReplicaHandle, closing: CancellationToken) {
    let keeping = LeaderLoop {
        name: "roles",
        resources: &[rbac::CLUSTER_ROLES, rbac::CLUSTER_ROLE_BINDINGS, rbac::ROLES],
        is_relevant: |event| DEFAULT_KEYS.contains(&event.key),
        debounce: Duration::from_millis(5),
        plans: |state: &Snapshot, _: &Changed| plans(state),
    };
    keeping.run(replica, closing).await;
}

/// Returns a plan for each default object that is missing or lacks something.
///
/// # Errors
/// None that a user could cause.
pub fn plans(state: &Snapshot) -> Result<Vec<Plan>, ApiError> {
    // The first roles must work before any plugin has run. Later, an administrator may have removed rules from their parts.
    let are_first = state.list(&Selection::of(rbac::CLUSTER_ROLES)).next().is_none();
    let mut plans = Vec::new();
    for default in defaults::objects(are_first)? {
        let key = default.key()?;
        let operation = match state.get(&key) {
            None => Operation::Create(default),
            Some(stored) => {
                let next = completed(&stored, &default);
                if next == *stored {
                    continue;
                }
                Operation::Replace(next)
            }
        };
        plans.push(Plan::from(Write::new(key, operation)));
    }
    Ok(plans)
}

/// Returns a stored object with the labels, rules and subjects of the default that it lacks.
fn completed(stored: &Object, default: &Object) -> Object {
    let mut next = stored.clone();
    let updates = stored
        .metadata
        .annotations
        .get(defaults::AUTOUPDATE)
        .is_none_or(|value| value != "false");
    if !updates || stored.field_value("roleRef") != default.field_value("roleRef") {
        return next;
    }
    next.metadata.labels.extend(default.metadata.labels.clone());
    for field in ["rules", "subjects"] {
        let items = |object: &Object| object.field::<Vec<Value>>(field).unwrap_or_default();
        let mut has = items(stored);
        let mut missing = items(default);
        missing.retain(|item| !has.contains(item));
        if !missing.is_empty() {
            has.append(&mut missing);
            next.set_field(field, &has);
        }
    }
    if let (Some(rule), false) = (
        default.fields.get("aggregationRule"),
        next.fields.contains("aggregationRule"),
    ) {
        next.fields.set("aggregationRule", rule.to_owned());
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_default_roles_cause_a_pass() {
        for name in ["view", "sum", "part"] {
            let key = Key::new(rbac::CLUSTER_ROLES, "", name);
            assert_eq!(DEFAULT_KEYS.contains(&key), name == "view");
        }
    }
}
