//! Finds the objects that a pod lacks for its start on an ideal node.
use sampan_api::{
    Key, Object,
    pod_model::references,
    service_account::AUTHORITY_CONFIG_MAP,
    storage::PodClaim,
    views::{ConfigMap, ConfigMapVolumeSource, KeyToPath, PersistentVolumeClaimStatus, SecretVolumeSource},
};
use sampan_state::Snapshot;
use serde_json::Value;
use std::sync::Arc;

/// The resources with the settings of pods.
pub const SETTINGS: [&str; 2] = ["configmaps", "secrets"];

/// Returns the words for the first ConfigMap, Secret or key of these that a pod needs, and that does not exist.
pub fn missing_settings(pod: &Object, state: &Snapshot) -> Option<String> {
    let mut spec = pod.field_value("spec");
    let mut keys = Vec::new();
    collect_keys(&mut spec, &mut keys);
    let config_maps = references::config_maps(&spec).map(|name| ("ConfigMap", name, None));
    let secrets = references::secrets(&spec).map(|name| ("Secret", name, None));
    let keys = keys
        .iter()
        .map(|(kind, name, key)| (*kind, name.as_str(), Some(key.as_str())));
    // The servers would give a new namespace the ConfigMap with their certificate.
    let mut needs = config_maps
        .chain(secrets)
        .chain(keys)
        .filter(|(_, name, _)| *name != AUTHORITY_CONFIG_MAP);

    needs.find_map(|(kind, name, key)| {
        let resource = SETTINGS[usize::from(kind == "Secret")];
        let Some(object) = state.get(&Key::new(resource, &pod.metadata.namespace, name)) else {
            return Some(format!("the {kind} {name} does not exist"));
        };
        let lacks = |key: &&str| {
            [ConfigMap::DATA.name, ConfigMap::BINARY_DATA.name]
                .iter()
                .all(|field| object.field_value(field)[*key].is_null())
        };
        key.filter(lacks)
            .map(|key| format!("the {kind} {name} has no key {key}"))
    })
}

/// Removes the references with `optional: true`, and collects the keys that the others name, each with its kind and object.
fn collect_keys(value: &mut Value, keys: &mut Vec<(&'static str, String, String)>) {
    match value {
        Value::Object(fields) if fields.get("optional") == Some(&Value::Bool(true)) => *value = Value::Null,
        Value::Object(fields) => {
            for (field, value) in fields {
                collect_keys(value, keys);
                let kind = match field.as_str() {
                    "configMap" | "configMapKeyRef" => "ConfigMap",
                    "secret" | "secretKeyRef" => "Secret",
                    _ => continue,
                };
                // A projection has the fields of a ConfigMap's volume, and a reference to one key those of an item.
                let source = ConfigMapVolumeSource::new(value);
                let name = value[SecretVolumeSource::SECRET_NAME].as_str().unwrap_or(source.name());
                let items = source.items().as_slice().iter().chain([&*value]);
                let named = items.filter_map(|item| item[KeyToPath::KEY].as_str());
                keys.extend(named.map(|key| (kind, name.to_owned(), key.to_owned())));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| collect_keys(item, keys)),
        _ => {}
    }
}

/// Returns the words for the first claim of a pod that has no volume.
pub fn unbound_claim(pod: &Object, state: &Snapshot) -> Option<String> {
    let is_bound =
        |claim: Arc<Object>| PersistentVolumeClaimStatus::new(&claim.field_value("status")).phase() == "Bound";
    let mut claims = PodClaim::of(pod).into_iter();
    let claim = claims.find(|claim| !state.get(&claim.key).is_some_and(is_bound))?;
    Some(format!("the claim {} is not bound", claim.key.name))
}
