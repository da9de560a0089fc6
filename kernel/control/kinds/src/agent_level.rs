//! Feature levels of agents. The level in force counts only servers, so a field that an older agent would ignore needs this check too.
use crate::{Document, FieldValue};
use sampan_api::{
    ApiError, Object, Reason, Selection,
    pod_model::is_finished,
    pod_needs::{self, LEVEL_WITHOUT_HEADER},
    runtime_class::level_of_runtime,
};
use sampan_state::{
    Snapshot,
    features::{self, Feature},
};
use serde_json::Value;

/// Checks that the servers and all agents have a feature. `what` names it in the error.
///
/// # Errors
/// As [`features::require`]; `Conflict` with the name of a node whose agent is older.
pub fn require_on_nodes(state: &Snapshot, feature: Feature, what: &str) -> Result<(), ApiError> {
    require_level(state, feature.level(), what)
}

/// As [`require_on_nodes`], for the fields that a pod gains.
pub(crate) fn admit_pod(stored: Option<&Document>, pod: &Document, state: &Snapshot) -> Result<(), ApiError> {
    let need_of = |pod: &Document| pod_needs::highest(&pod.metadata.annotations, &pod["spec"]);
    let gained = need_of(pod).filter(|need| stored.and_then(need_of).is_none_or(|had| had.level < need.level));
    gained.map_or(Ok(()), |need| require_level(state, need.level, &need.field))
}

/// Checks that an agent which joins can run all pods. With an older one in the cluster, none of them could be replaced.
///
/// # Errors
/// `Invalid`, with a pod and its field.
pub fn admit_agent(level: u32, state: &Snapshot) -> Result<(), ApiError> {
    if level >= features::in_force(state) {
        return Ok(());
    }
    for (key, pod) in state.list(&Selection::of("pods")) {
        if let Some(need) = pod_needs::of_pod(&pod).filter(|need| need.level > level)
            && !is_finished(pod.field_value("status")["phase"].text())
        {
            let message = format!(
                "this build has feature level {level}, and the pod {}/{} needs level {} ({}): install a newer sampan on this \
                 machine",
                key.namespace, key.name, need.level, need.field
            );
            return Err(ApiError::new(Reason::Invalid, message));
        }
    }
    Ok(())
}

/// Returns the cluster's `uncheckedPodsUntil`, for the plan that raises the level to 12. Version 0.1 stored any field of a pod, and
/// its agents ignored what they did not know. An upgrade of the servers must not end such pods.
pub fn unchecked_pods_until(state: &Snapshot) -> Option<String> {
    if features::in_force(state) > LEVEL_WITHOUT_HEADER {
        return None;
    }
    let pods = Selection::of("pods");
    let is_newer = |pod: &Object| pod_needs::of_pod(pod).is_some_and(|need| need.level > LEVEL_WITHOUT_HEADER);
    let times = state
        .list(&pods)
        .filter_map(|(_, pod)| pod.metadata.creation_timestamp.filter(|_| is_newer(&pod)));
    times.max().map(|time| time.to_string())
}

/// Returns whether a pod was admitted by servers that knew its fields.
pub fn is_checked(pod: &Object, state: &Snapshot) -> bool {
    let cluster = state.get(&features::key());
    let until = cluster.and_then(|cluster| cluster.field_value("status")["uncheckedPodsUntil"].text().parse().ok());
    features::in_force(state) > LEVEL_WITHOUT_HEADER && pod.metadata.creation_timestamp > until
}

fn require_level(state: &Snapshot, needed: u32, what: &str) -> Result<(), ApiError> {
    features::require_level(state, needed)?;
    let nodes = Selection::of("nodes");
    let is_older = |node: &Object| level(node).is_some_and(|level| level < needed);
    let Some((older, _)) = state.list(&nodes).find(|(_, node)| is_older(node)) else {
        return Ok(());
    };
    let message = format!(
        "{what} needs agents of feature level {needed}, and that of the node \"{}\" is older: upgrade all nodes first, or \
         delete those that are gone",
        older.name
    );
    Err(ApiError::new(Reason::Conflict, message))
}

/// Returns the level of a node's agent; `None` if no agent has registered it.
pub(crate) fn level(node: &Object) -> Option<u32> {
    // Only this member is parsed, since each new pod with such a field reads all nodes.
    let status = node.fields.get("status")?.get();
    let (_, rest) = status.split_once("\"containerRuntimeVersion\":")?;
    let version = serde_json::Deserializer::from_str(rest)
        .into_iter::<Value>()
        .next()?
        .ok()?;
    level_of_runtime(version.text())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use sampan_api::{Key, Operation, Plan, Write, kinds, runtime_class::runtime_version};
    use serde_json::json;

    #[test]
    fn an_agent_joins_only_if_it_can_run_all_pods() {
        let spec = json!({"hostUsers": false, "containers": [{"name": "c", "image": "i"}]});
        let pod = Object::new(kinds::of_resource("pods").unwrap(), "default", "p").with_field("spec", &spec);
        let write = |operation| Plan::from(Write::new(Key::new("pods", "default", "p"), operation));
        let namespace = Object::new(kinds::of_resource("namespaces").unwrap(), "", "default");
        let create = Write::new(Key::new("namespaces", "", "default"), Operation::Create(namespace));
        let state = testing::cluster().after(&Plan::from(create), 0).unwrap();
        let state = state.after(&write(Operation::Create(pod)), 0).unwrap();
        admit_agent(12, &state).unwrap();
        assert!(
            admit_agent(11, &state)
                .unwrap_err()
                .message
                .contains("default/p needs level 12")
        );
        let end = write(Operation::MergeStatus(json!({"status": {"phase": "Failed"}})));
        admit_agent(11, &state.after(&end, 0).unwrap()).unwrap();
    }

    #[test]
    fn an_older_agent_is_named() {
        let checked = |status: Value| {
            let node = Object::new(kinds::of_resource("nodes").unwrap(), "", "n1").with_field("status", &status);
            let create = Write::new(Key::new("nodes", "", "n1"), Operation::Create(node));
            let state = testing::cluster().after(&Plan::from(create), 0).unwrap();
            require_on_nodes(&state, Feature::NfsVolumes, "it")
        };
        let of = |version: &str| checked(json!({"nodeInfo": {"containerRuntimeVersion": version, "osImage": "x"}}));
        for older in ["sampan://0.1.0", "sampan://0.1.0+level.10"] {
            assert!(of(older).unwrap_err().message.contains("\"n1\" is older"), "{older}");
        }
        of(&runtime_version()).unwrap();
        of("kwok-v0.7.0").unwrap();
        checked(json!({})).unwrap();
    }
}
