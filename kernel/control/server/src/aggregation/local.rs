//! Keeps an APIService for each version of an API group that the servers serve themselves.
use super::{AVAILABLE, ApiServiceSpec, METRICS, RESOURCE, key_of};
use crate::{new_object, own_objects::conditions::Condition};
use sampan_api::{ApiError, Operation, Plan, Selection, Write, definition, plan::Deletion, views::APIServiceSpec};
use sampan_objects::api_services::built_in;
use sampan_replica::leader_loop::LeaderLoop;
use sampan_state::{Snapshot, features};
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};

/// The label of the APIServices that the leader creates and deletes.
const AUTOMANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";

pub const LOOP: LeaderLoop = LeaderLoop {
    name: "local APIServices",
    resources: &[RESOURCE, definition::RESOURCE, features::RESOURCE],
    is_relevant: |_| true,
    debounce: Duration::from_millis(100),
    plans: |state, _| plans(state),
};

/// Returns the served group versions with the priority of their group, and the value of the label.
fn served(state: &Snapshot) -> BTreeMap<String, (u32, &'static str)> {
    let mut served = BTreeMap::new();
    for kind in state.custom_kinds() {
        let versions = kind.definition.versions.iter().filter(|version| version.served);
        served.extend(versions.map(|version| (kind.definition.api_version(version), (1000, "true"))));
    }
    // The metrics group is left out: Helm refuses a chart whose APIService exists already, and the chart of metrics-server has
    // this one.
    for api_version in built_in().filter(|api_version| definition::group_of(api_version) != METRICS) {
        let priority = if api_version == "v1" { 18_000 } else { 17_000 };
        served.insert(api_version.to_owned(), (priority, "onstart"));
    }
    served
}

/// Returns a plan for each local APIService that is missing, no longer needed, or lacks its condition.
///
/// # Errors
/// None that a user could cause.
pub fn plans(state: &Snapshot) -> Result<Vec<Plan>, ApiError> {
    let available = Condition {
        kind: AVAILABLE,
        holds: true,
        reason: "Local",
        message: "Local APIServices are always available".to_owned(),
    };

    let mut missing = served(state);
    let mut writes = Vec::new();
    for (key, object) in state.list(&Selection::of(RESOURCE)) {
        let spec = ApiServiceSpec::of(&object);
        let is_served = missing.remove(&spec.api_version()).is_some();
        if spec.service.is_some() || object.metadata.deletion_timestamp.is_some() {
            continue;
        }
        if is_served || !object.metadata.labels.contains_key(AUTOMANAGED) {
            writes.extend(available.write(&key, &object));
        } else {
            let deletion = Write::new(key, Operation::Delete(Deletion::default()));
            writes.push(deletion.expecting(object.metadata.resource_version));
        }
    }

    for (api_version, (priority, label)) in missing {
        let key = key_of(&api_version);
        let version = api_version.rsplit('/').next();
        let mut spec = json!({"version": version, "groupPriorityMinimum": priority, "versionPriority": 100});
        if let Some((group, _)) = api_version.split_once('/') {
            spec[APIServiceSpec::GROUP] = group.into();
        }
        let mut object = new_object(RESOURCE, &key.name)?.with_field("spec", &spec);
        object.set_field("status", &json!({"conditions": [available.to_value()]}));
        object.metadata.labels.insert(AUTOMANAGED.to_owned(), label.to_owned());
        writes.push(Write::new(key, Operation::Create(object)));
    }
    Ok(writes.into_iter().map(Plan::from).collect())
}
