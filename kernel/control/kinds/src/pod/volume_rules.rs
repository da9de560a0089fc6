//! The rules between the fields of one source of a volume. Each names fields from its type on.
use crate::{Causes, FieldValue};
use sampan_api::views::{
    CSIVolumeSource, DownwardAPIVolumeFile, EmptyDirVolumeSource, LocalObjectReference, ObjectMeta,
    PersistentVolumeClaimTemplate, ProjectedVolumeSource, ResourceFieldSelector,
};
use serde_json::Value;
use std::collections::HashSet;

pub fn fact(file: &Value, causes: &mut Causes) {
    let file = DownwardAPIVolumeFile::new(file);
    let resource = file.resource_field_ref();
    let is_wrong = file.field_ref().is_set() == resource.is_set();
    causes.add_if(is_wrong, "", "required: either fieldRef or resourceFieldRef");

    if resource.is_set() {
        let required = [ResourceFieldSelector::CONTAINER_NAME.name];
        causes.required("resourceFieldRef", resource.json(), &required);
    }
}

pub fn size_limit(source: &Value, causes: &mut Causes) {
    causes.amount("sizeLimit", EmptyDirVolumeSource::new(source).size_limit());
}

pub fn publish_secret(source: &Value, causes: &mut Causes) {
    let secret = CSIVolumeSource::new(source).node_publish_secret_ref();
    if secret.is_set() {
        causes.required_name("nodePublishSecretRef.name", &secret.json()[LocalObjectReference::NAME]);
    }
}

pub fn projected_paths(volume: &Value, causes: &mut Causes) {
    let mut paths = HashSet::new();
    for (at, source) in ProjectedVolumeSource::new(volume).sources().iter().enumerate() {
        let of_config_map = source.config_map().items().iter().map(|file| file.path());
        let of_pod = source.downward_api().items().iter().map(|file| file.path());
        let of_secret = source.secret().items().iter().map(|file| file.path());

        let mut own = of_config_map.chain(of_pod).chain(of_secret);
        if let Some(path) = own.find(|path| !paths.insert(*path)) {
            let message = format_args!("the path \"{path:.128}\" is a duplicate");
            causes.add(format_args!("sources[{at}]"), message);
        }
    }
}

pub fn claim_metadata(template: &Value, causes: &mut Causes) {
    let allowed = [ObjectMeta::LABELS.name, ObjectMeta::ANNOTATIONS.name];
    for (name, value) in PersistentVolumeClaimTemplate::new(template).metadata().json().entries() {
        let is_set = !value.is_null() && value != "";
        let is_wrong = is_set && !allowed.contains(&name.as_str());
        causes.add_if(is_wrong, format_args!("metadata.{name}"), "cannot be set");
    }
}
