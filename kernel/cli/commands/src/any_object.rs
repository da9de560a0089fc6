//! The fields that objects of all kinds have, for the commands that take any kind.
use sampan_api::views::{AnyObject, CronJobSpec, DeploymentSpec, Field, JobSpec, Map, OwnerReference};
use sampan_manifests::doc::text_map;
use serde_json::Value;
use std::collections::BTreeMap;

pub use sampan_api::views::{api_version_of, kind_of, metadata_of};

pub const API_VERSION: &str = AnyObject::API_VERSION;
pub const KIND: &str = AnyObject::KIND;
pub const METADATA: &str = AnyObject::METADATA;
pub const SPEC: &str = AnyObject::SPEC;
pub const STATUS: &str = AnyObject::STATUS;

/// The path of the pod template in each workload but a CronJob.
pub const TEMPLATE_PATH: &[&str] = &[SPEC, DeploymentSpec::TEMPLATE.name];
pub const CRON_TEMPLATE_PATH: &[&str] = &[SPEC, CronJobSpec::JOB_TEMPLATE.name, SPEC, JobSpec::TEMPLATE.name];

/// Returns the reference to an object's controller.
pub fn controller_of(object: &Value) -> Option<OwnerReference<'_>> {
    AnyObject::new(object).controller()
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
