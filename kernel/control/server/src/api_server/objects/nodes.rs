//! Completes a Node's taints and extended resources, and validates its pod ranges against those of the other nodes: if two
//! overlap, a packet has two destinations.
use crate::{clock, membership::pod_range, ranges};
use sampan_api::{
    ApiError, Cause, Object, Selection,
    dual_stack::{self, DualStackRange},
    time::Timestamp,
};
use sampan_state::Snapshot;
use serde_json::Value;

/// Completes the taints and the extended resources of a node, and checks its pod ranges, if they have changed.
///
/// # Errors
/// `Invalid`, with the node whose range overlaps, or with the rule of the cluster that the range breaks.
pub fn check(node: &mut Object, stored: Option<&Object>, state: &Snapshot) -> Result<(), ApiError> {
    date_taints(node, stored);
    if let Some(stored) = stored {
        offer_extended_resources(node, stored);
    }
    let text = pod_range::text_of(node);
    if text.is_empty() || stored.is_some_and(|stored| pod_range::text_of(stored) == text) {
        return Ok(());
    }
    let invalid = |message: String| {
        let cause = Cause {
            field: "spec.podCIDR".to_owned(),
            message,
        };
        ApiError::invalid(format!("Node \"{}\" is invalid", node.metadata.name), vec![cause])
    };
    let range = dual_stack::of_node(&text).map_err(invalid)?;
    ranges::of(state).admits(range).map_err(invalid)?;
    let all = Selection::of("nodes");
    let mut others = state
        .list(&all)
        .filter(|(_, other)| other.metadata.name != node.metadata.name);
    match others.find_map(|(_, other)| Some((clash(range, &other)?, other))) {
        None => Ok(()),
        Some(((own, its), other)) => {
            let name = &other.metadata.name;
            Err(invalid(format!(
                "the pod CIDR \"{own}\" overlaps with {its}, which node \"{name}\" has: choose another --pod-cidr, or remove that \
                 node first (`sampan delete node {name}`)"
            )))
        }
    }
}

/// Copies changes of extended resources from `capacity`, where administrators advertise them, to `allocatable`, which the
/// scheduler reads. In Kubernetes the kubelet does this.
fn offer_extended_resources(node: &mut Object, stored: &Object) {
    let (before, mut status) = (stored.field_value("status"), node.field_value("status"));
    let [was, is] = [&before, &status].map(|status| status["capacity"].as_object().cloned().unwrap_or_default());
    let names = was.keys().chain(is.keys());
    let mut changed = names
        .filter(|name| name.contains('/') && was.get(*name) != is.get(*name))
        .peekable();
    let allocatable = status.get_mut("allocatable").and_then(Value::as_object_mut);
    let Some(allocatable) = allocatable.filter(|_| changed.peek().is_some()) else {
        return;
    };
    for name in changed {
        match is.get(name) {
            Some(amount) => allocatable.insert(name.clone(), amount.clone()),
            None => allocatable.remove(name),
        };
    }
    node.set_field("status", &status);
}

/// Sets `timeAdded` of taints with the effect `NoExecute`, from which the `tolerationSeconds` of pods count. A taint that the
/// node has already keeps its time.
fn date_taints(node: &mut Object, stored: Option<&Object>) {
    let mut spec = node.field_value("spec");
    let taints = spec.get_mut("taints").and_then(Value::as_array_mut);
    let mut undated = taints
        .into_iter()
        .flatten()
        .filter(|taint| lacks_time(taint))
        .peekable();
    if undated.peek().is_none() {
        return;
    }
    let before = stored.map(|stored| stored.field_value("spec")).unwrap_or_default();
    let now = Timestamp::from_millis(clock::now_millis()).to_string();
    for taint in undated {
        let is_same = |known: &&Value| {
            ["key", "value", "effect"]
                .iter()
                .all(|field| known[*field] == taint[*field])
        };
        let known = before["taints"].as_array().into_iter().flatten().find(is_same);
        let since = known.and_then(|known| known["timeAdded"].as_str());
        taint["timeAdded"] = since.unwrap_or(&now).into();
    }
    node.set_field("spec", &spec);
}

fn lacks_time(taint: &Value) -> bool {
    taint["effect"] == "NoExecute" && taint["timeAdded"].is_null()
}

/// Returns the first overlap between a range and one of a machine's, as text.
fn clash(range: DualStackRange, machine: &Object) -> Option<(String, String)> {
    let (one, other) = range.clash(pod_range::range_of(machine)?)?;
    Some((one.to_string(), other.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(taints: Value) -> Object {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "spec": {"taints": taints}});
        Object::from_value(&node).unwrap()
    }

    #[test]
    fn a_taint_that_evicts_pods_has_the_time_when_it_was_added() {
        let then = "2026-03-01T12:00:00Z";
        let stored = node(json!([{"key": "a", "effect": "NoExecute", "timeAdded": then}]));
        let mut next = node(
            json!([{"key": "a", "effect": "NoExecute"}, {"key": "a", "value": "b", "effect": "NoExecute"},
            {"key": "a", "effect": "NoSchedule"}, {"key": "c", "effect": "NoExecute", "timeAdded": then}]),
        );
        let before = clock::now_millis();
        check(&mut next, Some(&stored), &Snapshot::default()).unwrap();
        let times: Vec<Value> = next.field_value("spec")["taints"]
            .as_array()
            .unwrap()
            .iter()
            .map(|taint| taint["timeAdded"].clone())
            .collect();
        assert_eq!(
            (&times[0], &times[2], &times[3]),
            (&json!(then), &Value::Null, &json!(then))
        );
        let added: Timestamp = times[1].as_str().unwrap().parse().unwrap();
        assert!(before.abs_diff(added.as_millis()) < 60_000, "{added}");
    }
}
