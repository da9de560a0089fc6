//! Compares an object of an import with the one that the cluster has under its name.
use super::{
    guard::{CLOSED, GATEWAY_API},
    item::{ANNOTATIONS, Item, LABELS, Mode},
};
use crate::any_object::{API_VERSION, METADATA, SPEC, STATUS, below, metadata_of};
use network_annotations::{
    Meaning,
    backends::{NODE_BACKENDS, SHARE_SERVICE},
    hosts::{HELD_SINCE, OWNED_HOSTS},
    ingress::{CLASS, FILTER, meaning, needs_https},
    nginx::config_map::BLOCKED_BY,
};
use sampan_api::{
    meta::LAST_APPLIED,
    pod_model::well_known::REVISION,
    views::{ClusterRole, DeploymentSpec, IngressSpec, ObjectMeta, PersistentVolumeClaimSpec, Secret, ServiceSpec},
};
use sampan_kinds::{admission, schema};
use serde_json::{Map, Value};

/// The beginnings of the labels and annotations that a cluster gives to objects.
const OF_CLUSTER: [&str; 10] = [
    REVISION,
    HELD_SINCE,
    OWNED_HOSTS,
    "deprecated.daemonset.template.generation",
    "kubernetes.io/metadata.name",
    "kubernetes.io/service-account.uid",
    "batch.kubernetes.io/",
    "controller-uid",
    "job-name",
    "topology.kubernetes.io/",
];

/// The consents that only Sampan asks for, so that no source has them.
const CONSENTS: [&str; 2] = [SHARE_SERVICE, NODE_BACKENDS];

/// The maps of the metadata that an import compares.
const MAPS: [&str; 2] = [ObjectMeta::LABELS.name, ObjectMeta::ANNOTATIONS.name];

/// Returns the fields of `wanted` that `stored` lacks, as a merge patch. It is null if there are none.
pub fn missing(wanted: &Value, stored: &Value) -> Value {
    match (wanted, stored) {
        (_, Value::Null) => wanted.clone(),
        (Value::Object(fields), _) => {
            let lacked = fields
                .iter()
                .map(|(name, field)| (name.clone(), missing(field, &stored[name])));
            let lacked = Map::from_iter(lacked.filter(|(_, field)| !field.is_null()));
            if lacked.is_empty() { Value::Null } else { lacked.into() }
        }
        _ => Value::Null,
    }
}

/// Returns whether `stored` has all that `wanted` says. It may have more, such as defaults and what admission has added.
fn covers(stored: &Value, wanted: &Value) -> bool {
    match (stored, wanted) {
        (_, Value::Null) => true,
        (Value::Null, Value::Array(items)) => items.is_empty(),
        (Value::Null | Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, field)| covers(&stored[name], field))
        }
        (Value::Null, _) => [Value::from(false), Value::from(0), Value::from("")].contains(wanted),
        (Value::Array(own), Value::Array(items)) => {
            let mut own = own.iter();
            items.iter().all(|item| own.any(|one| covers(one, item)))
        }
        _ => stored == wanted,
    }
}

fn with_defaults(item: &Item, object: Value) -> Value {
    if item.is_custom() || item.mode == Mode::Patch {
        return object;
    }
    let Ok(mut document) = admission::document_of(object.clone()) else {
        return object;
    };
    schema::set_defaults(&mut document);
    document.to_value()
}

/// Returns whether the cluster still has all that was written of an item.
pub fn has_arrived(item: &Item, stored: &Value) -> bool {
    let mut wanted = Item::new(with_defaults(item, item.manifest()));
    wanted.remove_where(&[], |field| [API_VERSION, STATUS].contains(&field));
    wanted.remove_where(&[METADATA], |field| !MAPS.contains(&field));
    // An autoscaler may have changed these already.
    wanted.remove(&[SPEC, DeploymentSpec::REPLICAS.name]);
    covers(stored, &wanted.object)
}

/// Returns whether the cluster's volume or claim is that of an item. They are never replaced, and a claim may have grown.
pub fn is_same_volume(item: &Item, stored: &Value) -> bool {
    let wanted = with_defaults(item, item.manifest());
    let volume_name = PersistentVolumeClaimSpec::VOLUME_NAME;
    match item.kind() {
        "PersistentVolumeClaim" => covers(&stored[SPEC][volume_name], &wanted[SPEC][volume_name]),
        _ => covers(&stored[SPEC], &wanted[SPEC]),
    }
}

/// Returns the object that gives a stored one the state of an item. It keeps only consents, and what the cluster itself has set.
pub fn replacement(item: &Item, stored: &Value) -> Value {
    let mut next = Item::new(item.manifest());
    for field in MAPS {
        for (key, value) in stored[METADATA][field].as_object().into_iter().flatten() {
            // The source does not tell what an object that the import completes should lack.
            let is_kept = (item.is_added && item.mode == Mode::Complete)
                || OF_CLUSTER.iter().any(|own| key.starts_with(own))
                || CONSENTS.contains(&key.as_str());
            if is_kept && next.object[METADATA][field][key].is_null() {
                next.object[METADATA][field][key] = value.clone();
            }
        }
    }

    for path in [
        field_of_cluster(item, stored),
        &[STATUS],
        &[METADATA, ObjectMeta::FINALIZERS.name],
        &[METADATA, ObjectMeta::OWNER_REFERENCES.name],
        &[METADATA, ObjectMeta::RESOURCE_VERSION.name],
    ] {
        let value = below(stored, path);
        if !value.is_null() {
            next.set(path, value.clone());
        }
    }
    next.object
}

/// Returns the path of the field that the cluster fills in for an object of this kind.
fn field_of_cluster(item: &Item, stored: &Value) -> &'static [&'static str] {
    let has_class = || IngressSpec::new(item.spec()).has(IngressSpec::INGRESS_CLASS_NAME);
    match item.kind() {
        "Namespace" => &[SPEC],
        "Pod" | "Job" if covers(&stored[SPEC], &with_defaults(item, item.manifest())[SPEC]) => &[SPEC],
        "Secret" if Secret::new(&item.object).type_() == "kubernetes.io/service-account-token" => &[Secret::DATA.name],
        "ClusterRole" if ClusterRole::new(&item.object).aggregation_rule().json().is_object() => {
            &[ClusterRole::RULES.name]
        }
        "Ingress" if !has_class() && item.annotation(CLASS).is_empty() => &[SPEC, IngressSpec::INGRESS_CLASS_NAME.name],
        _ => &[STATUS],
    }
}

/// Returns the fields by which an object keeps clients or pods out, each as the path of its map and its name.
fn restrictions(object: &Item) -> Vec<(&'static [&'static str], &str)> {
    let (map, name): (&[&str], _) = match object.kind() {
        "Service" => (&[SPEC], ServiceSpec::LOAD_BALANCER_SOURCE_RANGES.name),
        "Namespace" => (LABELS, "pod-security.kubernetes.io/enforce"),
        kind if kind == "Ingress" || object.group() == GATEWAY_API => {
            let restricts = |(key, value): &(&str, &str)| match *key {
                BLOCKED_BY => *value != CLOSED,
                FILTER => !value.is_empty(),
                _ => needs_https(key, value) || meaning(key, value) == Meaning::Restriction,
            };
            let own = network_annotations::of(&object.object).filter(restricts);
            return own.map(|(key, _)| (ANNOTATIONS, key)).collect();
        }
        _ => return Vec::new(),
    };
    Vec::from_iter((!below(&object.object, map)[name].is_null()).then_some((map, name)))
}

/// Gives a replacement the restrictions that only the stored object has, since they may stand for an accepted cause. Returns
/// whether there are any, and a sentence for each restriction that the two do not have alike.
pub fn keep_restrictions(next: &mut Value, stored: &Value) -> (bool, Vec<String>) {
    let wanted = Item::new(next.clone());
    let stored = Item::new(stored.clone());
    let of_source = restrictions(&wanted);

    let mut result = wanted.clone();
    let mut notes = Vec::new();
    for (map, name) in restrictions(&stored) {
        let value = &below(&stored.object, map)[name];
        if !of_source.contains(&(map, name)) {
            result.set(&[map, &[name]].concat(), value.clone());
            notes.push(format!("--overwrite keeps the restriction {name}, which the source lacks. Remove it yourself, or accept the object."));
        } else if below(&wanted.object, map)[name] != *value {
            notes.push(format!(
                "--overwrite gives the restriction {name} the value of the source, in place of {value}."
            ));
        }
    }

    *next = result.object;
    (*next != wanted.object, notes)
}

/// Returns a restriction that a stored object lacks, or has with another value.
pub fn lacked_restriction(wanted: &Value, stored: &Value) -> Option<String> {
    let wanted = Item::new(wanted.clone());
    let mut all = restrictions(&wanted).into_iter();
    let lacked = all.find(|(map, name)| below(&wanted.object, map)[name] != below(stored, map)[name]);
    lacked.map(|(_, name)| name.to_owned())
}

/// Returns whether an earlier import has closed a route.
pub fn is_closed(stored: &Value) -> bool {
    metadata_of(stored).annotations().get(BLOCKED_BY) == Some(CLOSED)
}

/// Returns whether two objects have the same fields, labels and annotations, apart from the record of `apply` and the mark of
/// [`is_closed`].
pub fn is_same(one: &Value, other: &Value) -> bool {
    let content = |object: &Value| {
        let mut item = Item::new(object.clone());
        item.remove_where(ANNOTATIONS, |key| {
            key == LAST_APPLIED || (key == BLOCKED_BY && is_closed(object))
        });
        item.manifest()
    };
    content(one) == content(other)
}
