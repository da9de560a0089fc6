//! Tests of the admission chain.
mod adapted;
mod controllers;
mod extension_servers;
mod metrics_adapters;
mod mock;
mod nodes;
mod planning;
mod plugin_audit;
mod plugin_reads;
pub mod plugins;
mod pod_security;
mod policies;
mod versions;
mod webhooks;

use crate::test_server::{Client, config_map};
use sampan_api::{ApiError, Object, Operation, Plan, Write, rpc};
use serde_json::{Value, json};

const VERSION: &str = "admissionregistration.k8s.io/v1";

fn rules(operations: &[&str], resources: &[&str]) -> Value {
    json!([{"apiGroups": ["*"], "apiVersions": ["*"], "operations": operations, "resources": resources}])
}

/// Returns an object with further fields.
fn with(mut object: Value, more: Value) -> Value {
    sampan_state::merge_patch(&mut object, &more);
    object
}

pub fn namespace(name: &str, labels: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
}

pub fn within(namespace: &str, object: Value) -> Value {
    with(object, json!({"metadata": {"namespace": namespace}}))
}

#[track_caller]
pub fn assert_refused<T: std::fmt::Debug>(result: Result<T, ApiError>, words: &str) -> ApiError {
    let error = result.unwrap_err();
    assert!(error.to_string().contains(words), "{error}");
    error
}

/// Commits writes of the ConfigMap `name` as one plan.
async fn commit(client: &mut Client, name: &str, operations: Vec<Operation>) -> Result<rpc::Committed, ApiError> {
    let key = sampan_api::Key::new("configmaps", "default", name);
    let writes = operations
        .into_iter()
        .map(|operation| Write::new(key.clone(), operation));
    let plan = rpc::Plan::from(&Plan::from(writes.collect::<Vec<_>>()));
    client.commit(vec![plan], "").await?.remove(0)
}

fn creation(name: &str, value: &str) -> Operation {
    Operation::Create(Object::from_value(&within("default", config_map(name, value))).unwrap())
}
