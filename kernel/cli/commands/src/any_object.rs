//! The fields that objects of all kinds have, for the commands that take any kind.
use sampan_api::views::{CronJobSpec, DeploymentSpec, Field, JobSpec, Map, ObjectMeta, OwnerReference, Pod};
use sampan_manifests::doc::text_map;
use serde_json::Value;
use std::collections::BTreeMap;

// Every kind has these names. A pod stands for all.
pub const API_VERSION: &str = Pod::API_VERSION.name;
pub const KIND: &str = Pod::KIND.name;
pub const METADATA: &str = Pod::METADATA.name;
pub const SPEC: &str = Pod::SPEC.name;
pub const STATUS: &str = Pod::STATUS.name;

/// The path of the pod template in each workload but a CronJob.
pub const TEMPLATE_PATH: &[&str] = &[SPEC, DeploymentSpec::TEMPLATE.name];
pub const CRON_TEMPLATE_PATH: &[&str] = &[SPEC, CronJobSpec::JOB_TEMPLATE.name, SPEC, JobSpec::TEMPLATE.name];

pub fn api_version_of(object: &Value) -> &str {
    Pod::new(object).api_version()
}

pub fn kind_of(object: &Value) -> &str {
    Pod::new(object).kind()
}

pub fn metadata_of(object: &Value) -> ObjectMeta<'_> {
    Pod::new(object).metadata()
}

/// Returns the reference to an object's controller.
pub fn controller_of(object: &Value) -> Option<OwnerReference<'_>> {
    let mut owners = metadata_of(object).owner_references().iter();
    owners.find(|owner| owner.controller() == Some(true))
}

/// Removes a field. A value that is no map stays as it is.
pub fn remove_field<Parent, T>(parent: &mut Value, field: Field<Parent, T>) {
    if let Some(fields) = parent.as_object_mut() {
        fields.remove(field.name);
    }
}

/// Copies a map. A value that is no text is formatted, so the `true` of a YAML file does not read as empty.
pub fn to_text_map(map: Map<'_, &str>) -> BTreeMap<String, String> {
    text_map(map.json(), "")
}

/// Returns the value at a path of field names, or null.
pub fn below<'a>(object: &'a Value, path: &[&str]) -> &'a Value {
    path.iter().fold(object, |parent, name| &parent[name])
}

/// As [`below`], for a change. Unlike an index, it creates nothing and cannot panic.
pub fn below_mut<'a>(object: &'a mut Value, path: &[&str]) -> Option<&'a mut Value> {
    path.iter().try_fold(object, |parent, name| parent.get_mut(name))
}
