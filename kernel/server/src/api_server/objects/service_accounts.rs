//! Gives new pods the `imagePullSecrets` of their ServiceAccount.
use crate::system_objects::DEFAULT_ACCOUNT;
use sampan_api::{Key, Object};
use sampan_state::Snapshot;
use serde_json::Value;

const FIELD: &str = "imagePullSecrets";

/// Copies the account's list into a new pod that has none of its own. The pod's node may then read these Secrets.
pub fn add_pull_secrets(key: &Key, pod: &mut Object, state: &Snapshot) {
    // The spec of most pods is not parsed.
    let names_account = pod
        .fields
        .get("spec")
        .is_some_and(|spec| spec.get().contains("serviceAccountName"));
    let spec = if names_account {
        pod.field_value("spec")
    } else {
        Value::Null
    };
    let name = spec["serviceAccountName"].as_str().filter(|name| !name.is_empty());
    let account = Key::new("serviceaccounts", &key.namespace, name.unwrap_or(DEFAULT_ACCOUNT));
    let has_items = |list: &Value| list.as_array().is_some_and(|list| !list.is_empty());
    if let Some(secrets) = state
        .get(&account)
        .map(|account| account.field_value(FIELD))
        .filter(has_items)
        && let Value::Object(mut spec) = pod.field_value("spec")
        && !spec.get(FIELD).is_some_and(has_items)
    {
        spec.insert(FIELD.to_owned(), secrets);
        pod.set_field("spec", &spec);
    }
}
