//! Writes the `Node` object, and keeps what others have added to it.
//!
//! Keeps the invariant J1 of `docs/internals/node.md`.
use super::node_info::NodeInfo;
use sampan_api::{
    ApiError, Object, Operation, Reason, Write, kinds,
    service_account::NODE_ANNOTATION,
    views::{Node, NodeAddress, NodeCondition, NodeStatus},
};
use sampan_client::ControlPlane;
use serde_json::{Value, json};

/// Limit of the immediate attempts to update a `Node` object that others change at the same time.
const MAX_ATTEMPTS: u32 = 5;

/// Why the node is not registered.
#[derive(Debug, thiserror::Error)]
pub enum RegisterError {
    /// The object is gone, or is that of another machine which has joined under the same name.
    #[error("the node was deleted")]
    Deleted,
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// Updates the `Node` object, once a server answers.
pub async fn register(plane: &ControlPlane, identity: &NodeInfo, since: u64) -> Result<(), RegisterError> {
    let connection = plane.reachable_connection().await;
    let writing = Box::pin(async { Ok(write_object(plane, identity, since).await) });
    let written = plane.on_connection(connection, writing).await?;
    if let Err(RegisterError::Api(error)) = &written {
        plane.failed(connection, error);
    }
    written
}

/// Creates the object at the first registration, and otherwise updates it. `since` is the time at which the node became ready.
pub async fn write_object(plane: &ControlPlane, identity: &NodeInfo, since: u64) -> Result<(), RegisterError> {
    let status = identity.status_now(since, identity.clock.now());
    let is_new = identity.uid.get().is_none() && create(plane, identity, &status).await?;

    let mut attempts = 1;
    loop {
        // The watch may lag behind, whereas this read returns the current object.
        let found = plane.get_patiently(&identity.key()).await?;
        let found = found.ok_or(RegisterError::Deleted)?;
        if *identity.uid.get_or_init(|| found.metadata.uid.clone()) != found.metadata.uid {
            return Err(RegisterError::Deleted);
        }
        if is_new {
            return Ok(());
        }

        match plane.commit(updates(identity, &status, &found)).await {
            Err(error) if error.reason == Reason::Conflict && attempts < MAX_ATTEMPTS => attempts += 1,
            result => return Ok(result?),
        }
    }
}

/// Creates the object. Returns false if it exists already.
async fn create(plane: &ControlPlane, identity: &NodeInfo, status: &Value) -> Result<bool, ApiError> {
    let kind = kinds::of_resource("nodes").ok_or_else(|| ApiError::internal("the kind Node is unknown"))?;
    let mut object = Object::new(kind, "", &identity.name);
    if let Ok(labels) = serde_json::from_value(identity.labels.clone()) {
        object.metadata.labels = labels;
    }
    object.metadata.annotations = [(NODE_ANNOTATION.to_owned(), "true".to_owned())].into_iter().collect();
    object.set_field(Node::SPEC.name, &identity.spec(&Object::default()));
    object.set_field(Node::STATUS.name, status);

    match plane
        .commit(Write::new(identity.key(), Operation::Create(object)))
        .await
    {
        Ok(()) => Ok(true),
        Err(error) if error.reason == Reason::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the writes that give the stored object the node's metadata, spec and status.
fn updates(identity: &NodeInfo, status: &Value, found: &Object) -> Vec<Write> {
    let stored = found.field_value(Node::STATUS.name);
    let mut status = with_other_addresses(with_other_conditions(status.clone(), &stored), &stored);
    // In a patch, only null removes a field.
    for field in [
        NodeStatus::FAILURES.name,
        NodeStatus::UNENCRYPTED_PEERS.name,
        NodeStatus::INSTALLATION.name,
    ] {
        if status[field].is_null() && !stored[field].is_null() {
            status[field] = Value::Null;
        }
    }

    // A webhook for Nodes that is down would refuse even a patch that changes nothing, and its pod may wait for this node.
    let metadata = json!({"labels": identity.labels, "annotations": {NODE_ANNOTATION: "true"}});
    let patch = json!({"metadata": metadata, "spec": identity.spec(found)});
    let merge = (!contains(&found.to_value(), &patch)).then_some(Operation::Merge(patch));

    let operations = merge
        .into_iter()
        .chain([Operation::MergeStatus(json!({"status": status}))]);
    let write = |operation| Write::new(identity.key(), operation).expecting(found.metadata.resource_version);
    operations.map(write).collect()
}

/// Returns whether a value has all fields of a merge patch already.
fn contains(value: &Value, patch: &Value) -> bool {
    match patch.as_object() {
        Some(fields) => fields.iter().all(|(name, field)| contains(&value[name], field)),
        None => value == patch,
    }
}

/// Adds the stored addresses of other types to a status, such as the `ExternalIP` of a cloud's controller.
fn with_other_addresses(mut status: Value, stored: &Value) -> Value {
    let own = NodeStatus::new(&status).addresses();
    let stored = NodeStatus::new(stored).addresses();
    let others = stored
        .iter()
        .filter(|one| own.iter().all(|own| own.type_() != one.type_()));
    let all = own.iter().chain(others).map(NodeAddress::json).cloned().collect();

    status[NodeStatus::ADDRESSES] = all;
    status
}

/// Adds the stored conditions of other types to a status, such as those of a problem detector. The conditions that follow
/// the network get the time of their last change, from which evictions count.
fn with_other_conditions(mut status: Value, stored: &Value) -> Value {
    let stored = NodeStatus::new(stored);
    for own in status[NodeStatus::CONDITIONS].as_array_mut().into_iter().flatten() {
        if let Some(time) = last_change(NodeCondition::new(own), stored) {
            own[NodeCondition::LAST_TRANSITION_TIME] = time;
        }
    }

    let own = NodeStatus::new(&status).conditions();
    let is_other = |one: &NodeCondition<'_>| own.iter().all(|own| own.type_() != one.type_());
    let others = stored.conditions().iter().filter(is_other);
    let all = own.iter().chain(others).map(NodeCondition::json).cloned().collect();

    status[NodeStatus::CONDITIONS] = all;
    status
}

/// Returns the time of a condition's last change, if the stored status tells it. Those about pressure have their own.
fn last_change(own: NodeCondition<'_>, stored: NodeStatus<'_>) -> Option<Value> {
    if own.type_().ends_with("Pressure") {
        return None;
    }

    let before = stored.conditions().iter().find(|one| one.type_() == own.type_())?;
    let time = if before.status() == own.status() {
        before.last_transition_time()
    } else {
        own.last_heartbeat_time()
    };
    time.map(Value::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::AgentConfig;
    use sampan_api::json::FieldValue;

    #[test]
    fn the_work_of_a_clouds_controller_stays() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = AgentConfig::new(dir.path().to_owned(), "n1", "https://127.0.0.1:1");
        config.registration.taints.push(json!({"key": "b"}));
        let identity = NodeInfo::detect(&config, "127.0.0.1:4711".parse().unwrap(), None);
        let joined = Object::default().with_field("spec", &json!({"taints": [{"key": "a"}]}));
        assert_eq!(identity.spec(&joined)["taints"], json!([{"key": "a"}, {"key": "b"}]));
        assert!(identity.spec(&joined.with_field("status", &identity.status))["taints"].is_null());
        let stored = json!({"addresses": [{"type": "InternalIP"}, {"type": "ExternalIP"}]});
        let status = with_other_addresses(identity.status, &stored);
        assert_eq!(status["addresses"].items()[2..], [json!({"type": "ExternalIP"})]);
    }

    #[test]
    fn the_conditions_of_others_stay() {
        let condition = |kind: &str, is: &str| json!({"type": kind, "status": is});
        let stored = json!({"conditions": [condition("KernelDeadlock", "False"), condition("Ready", "Unknown")]});
        let status = with_other_conditions(json!({"conditions": [condition("Ready", "True")]}), &stored);
        assert_eq!(
            status["conditions"],
            json!([condition("Ready", "True"), condition("KernelDeadlock", "False")])
        );
    }
}
