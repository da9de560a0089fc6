//! Keeps the default roles and bindings, and the rules of aggregated ClusterRoles.
mod defaults;

use k8s_openapi::api::rbac::v1::AggregationRule;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, LabelSelector, Object, Operation, Plan, Selection, Write,
    rbac::{self, Rule},
};
use sampan_replica::{
    ReplicaHandle,
    leader_loop::{Changed, LeaderLoop},
};
use sampan_state::{
    Event, Snapshot,
    features::{self, Feature},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// Keeps the roles whenever this member leads, until the server closes.
pub async fn keep(replica: ReplicaHandle, closing: CancellationToken) {
    // Set while the last pass has found nothing to write.
    let settled = Mutex::new(None::<Inputs>);
    let keeping = LeaderLoop {
        name: "roles",
        resources: &[
            rbac::CLUSTER_ROLES,
            rbac::CLUSTER_ROLE_BINDINGS,
            rbac::ROLES,
            features::RESOURCE,
        ],
        is_relevant,
        debounce: Duration::from_millis(5),
        plans: move |state: &Snapshot, changed: &Changed| {
            let mut settled = settled.lock();
            if settled.as_ref().is_some_and(|inputs| !inputs.include(changed, state)) {
                return Ok(Vec::new());
            }
            let plans = plans(state)?;
            *settled = plans.is_empty().then(|| Inputs::of(state)).transpose()?;
            Ok(plans)
        },
    };
    keeping.run(replica, closing).await;
}

/// What [`plans`] depends on. A change of any other role needs no pass over all roles.
struct Inputs {
    /// The selectors of all aggregated roles.
    selectors: Vec<LabelSelector>,
    /// The default objects, the aggregated roles, and the roles that these select.
    keys: BTreeSet<Key>,
}

impl Inputs {
    fn of(state: &Snapshot) -> Result<Self, ApiError> {
        let all = Selection::of(rbac::CLUSTER_ROLES);
        let mut inputs = Inputs {
            selectors: state
                .list(&all)
                .filter_map(|(_, role)| selectors(&role))
                .flatten()
                .collect(),
            keys: defaults::objects()?.iter().map(Object::key).collect::<Result<_, _>>()?,
        };
        for (key, role) in state.list(&all) {
            if inputs.is_in_aggregation(&role) {
                inputs.keys.insert(key);
            }
        }
        Ok(inputs)
    }

    fn is_in_aggregation(&self, role: &Object) -> bool {
        selectors(role).is_some()
            || self
                .selectors
                .iter()
                .any(|selector| selector.matches(&role.metadata.labels))
    }

    /// Returns whether a changed object was an input, or has become one.
    fn include(&self, changed: &Changed, state: &Snapshot) -> bool {
        let Changed::Keys(keys) = changed else { return true };
        keys.iter()
            .any(|key| self.keys.contains(key) || state.get(key).is_some_and(|role| self.is_in_aggregation(&role)))
    }
}

fn is_relevant(event: &Event) -> bool {
    let is_default = |object: &Arc<Object>| object.metadata.annotations.contains_key(defaults::AUTOUPDATE);
    matches!(&*event.key.resource, rbac::CLUSTER_ROLES | features::RESOURCE)
        || event.previous.iter().chain([&event.object]).any(is_default)
}

type Objects = BTreeMap<Key, Arc<Object>>;

/// Returns a plan for each default object that is missing or lacks something, and for each outdated aggregated role.
///
/// # Errors
/// None that a user could cause.
pub fn plans(state: &Snapshot) -> Result<Vec<Plan>, ApiError> {
    if !features::enabled(state, Feature::Access) {
        return Ok(Vec::new());
    }
    let mut wanted: Objects = state.list(&Selection::of(rbac::CLUSTER_ROLES)).collect();
    for default in defaults::objects()? {
        let key = default.key()?;
        let object = match state.get(&key) {
            Some(stored) => completed(&stored, &default),
            None => default,
        };
        wanted.insert(key, Arc::new(object));
    }
    let mut writes = Vec::new();
    for (key, object) in &wanted {
        let object = match aggregated(key, &wanted) {
            Some(rules) if rules != rbac::rules_of(object).unwrap_or_default() => {
                Arc::new(Object::clone(object).with_field("rules", &rules))
            }
            _ => object.clone(),
        };
        let operation = match state.get(key) {
            None => Operation::Create,
            Some(stored) if stored == object => continue,
            Some(_) => Operation::Replace,
        };
        writes.push(Write::new(key.clone(), operation(Arc::unwrap_or_clone(object))));
    }
    Ok(writes.into_iter().map(Plan::from).collect())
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
        let (mut has, mut missing) = (items(stored), items(default));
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

fn selectors(role: &Object) -> Option<Vec<LabelSelector>> {
    let rule: AggregationRule = role.field("aggregationRule").ok()?;
    let selectors = rule.cluster_role_selectors?;
    Some(
        selectors
            .iter()
            .filter_map(|json| LabelSelector::from_json(json).ok())
            .collect(),
    )
}

/// Returns the rules of an aggregated role: those of all plain roles that its selectors reach. Other aggregated roles pass on
/// their selectors and not their rules, so that roles which select each other keep no rule that is gone.
fn aggregated(key: &Key, all: &Objects) -> Option<Vec<Rule>> {
    let mut open = selectors(all.get(key)?)?;
    let (mut seen, mut parts) = (BTreeSet::from([key]), Vec::new());
    while let Some(selector) = open.pop() {
        let roles = all.iter().filter(|(key, _)| key.resource == rbac::CLUSTER_ROLES);
        for (key, role) in roles.filter(|(_, role)| selector.matches(&role.metadata.labels)) {
            if seen.insert(key) {
                match selectors(role) {
                    Some(more) => open.extend(more),
                    None => parts.push(role),
                }
            }
        }
    }
    let mut known = HashSet::new();
    let rules = parts
        .into_iter()
        .flat_map(|role| rbac::rules_of(role).unwrap_or_default());
    Some(rules.filter(|rule| known.insert(rule.clone())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::kinds;
    use sampan_state::{Command, Store};
    use serde_json::json;

    #[test]
    fn only_default_roles_and_those_in_an_aggregation_cause_a_pass() {
        let mut store = Store::new("test");
        let mut causes_pass = |name: &str, operation| {
            let (inputs, key) = (
                Inputs::of(&store.snapshot()).unwrap(),
                Key::new(rbac::CLUSTER_ROLES, "", name),
            );
            let command = Command {
                plans: vec![Write::new(key.clone(), operation).into()],
                ..Command::default()
            };
            store.apply(store.applied() + 1, command).results[0].as_ref().unwrap();
            inputs.include(&Changed::Keys([key].into()), &store.snapshot())
        };
        for name in ["view", "sum", "part"] {
            let role = Object::new(kinds::of_resource(rbac::CLUSTER_ROLES).unwrap(), "", name);
            assert_eq!(causes_pass(name, Operation::Create(role)), name == "view");
        }
        let rule = json!({"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"to": "sum"}}]}});
        assert!(causes_pass("sum", Operation::Merge(rule)));
        let relabel = |to: &str| causes_pass("part", Operation::Merge(json!({"metadata": {"labels": {"to": to}}})));
        assert_eq!(["a", "sum", "b", "c"].map(relabel), [false, true, true, false]);
    }
}
