//! Rules of PersistentVolumes, claims, StorageClasses and snapshots.
use super::{
    add, exactly_one, list,
    names::{bad_name, is_name},
    network::selector,
    one_of, required_one_of,
    volumes::HOST_PATH_TYPES,
};
use crate::{Cause, Object, storage};
use serde_json::Value;

const ACCESS_MODES: [&str; 4] = ["ReadWriteOnce", "ReadWriteOncePod", "ReadOnlyMany", "ReadWriteMany"];
const RECLAIM_POLICIES: [&str; 2] = ["Delete", "Retain"];
const OPERATORS: [&str; 6] = ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"];

/// Checks the spec of a claim; `at` is its position in the object.
pub(super) fn claim(at: &str, spec: &Value, causes: &mut Vec<Cause>) {
    modes(at, spec, causes);
    size(
        &format!("{at}.resources.requests"),
        &spec["resources"]["requests"],
        causes,
    );
    selector(format!("{at}.selector"), &spec["selector"], causes);
    for field in ["storageClassName", "volumeAttributesClassName", "volumeName"] {
        if spec[field].as_str().is_some_and(|name| !name.is_empty()) {
            name(format!("{at}.{field}"), &spec[field], causes);
        }
    }
    for field in ["dataSource", "dataSourceRef"]
        .into_iter()
        .filter(|field| !spec[field].is_null())
    {
        let text = |name: &str| spec[field][name].as_str().unwrap_or_default();
        name(format!("{at}.{field}.name"), &spec[field]["name"], causes);
        if !matches!(
            (text("apiGroup"), text("kind")),
            ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot")
        ) {
            let message =
                "expected a PersistentVolumeClaim, or a VolumeSnapshot with the apiGroup snapshot.storage.k8s.io";
            add(format!("{at}.{field}"), message, causes);
        }
    }
    let (source, other) = (&spec["dataSource"], &spec["dataSourceRef"]);
    if !source.is_null() && !other.is_null() && ["kind", "name"].iter().any(|field| source[field] != other[field]) {
        add(
            format!("{at}.dataSourceRef"),
            "differs from dataSource: leave one of them out",
            causes,
        );
    }
}

pub(super) fn volume(volume: &Object, spec: &Value, causes: &mut Vec<Cause>) {
    modes("spec", spec, causes);
    size("spec.capacity", &spec["capacity"], causes);
    exactly_one("spec".to_owned(), spec, &["csi", "hostPath", "local"], causes);
    let policy = &spec["persistentVolumeReclaimPolicy"];
    one_of("spec.persistentVolumeReclaimPolicy", policy, &RECLAIM_POLICIES, causes);
    if spec["hostPath"]["type"] != "" {
        one_of(
            "spec.hostPath.type",
            &spec["hostPath"]["type"],
            &HOST_PATH_TYPES,
            causes,
        );
    }
    for source in ["hostPath", "local"]
        .into_iter()
        .filter(|source| !spec[source].is_null())
    {
        let path = spec[source]["path"].as_str().unwrap_or_default();
        if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
            add(
                format!("spec.{source}.path"),
                "must be absolute and without \"..\"",
                causes,
            );
        }
        if !spec["mountOptions"][0].is_null() {
            let message = "a directory keeps the options of its file system: set them on the node";
            add("spec.mountOptions".to_owned(), message, causes);
        }
    }
    if !spec["local"].is_null() || !spec["nodeAffinity"].is_null() {
        node_affinity(&spec["nodeAffinity"]["required"]["nodeSelectorTerms"], causes);
    }
    if !spec["csi"].is_null() {
        name("spec.csi.driver".to_owned(), &spec["csi"]["driver"], causes);
    }
    // The handle names the data, so this rule keeps two volumes from sharing it.
    if storage::has_driver(volume) && spec["csi"]["volumeHandle"] != volume.metadata.name {
        add("spec.csi.volumeHandle".to_owned(), "must be the volume's name", causes);
    }
}

fn node_affinity(terms: &Value, causes: &mut Vec<Cause>) {
    const AT: &str = "spec.nodeAffinity.required.nodeSelectorTerms";
    if terms[0].is_null() {
        add(AT.to_owned(), "required: the nodes that have the volume", causes);
    }
    for (number, term) in list(terms) {
        if term["matchExpressions"][0].is_null() && term["matchFields"][0].is_null() {
            add(
                format!("{AT}[{number}]"),
                "required: matchExpressions or matchFields",
                causes,
            );
        }
        for field in ["matchExpressions", "matchFields"] {
            for (index, rule) in list(&term[field]) {
                let at = format!("{AT}[{number}].{field}[{index}]");
                required_one_of(format!("{at}.operator"), &rule["operator"], &OPERATORS, causes);
                if field == "matchFields" {
                    required_one_of(format!("{at}.key"), &rule["key"], &["metadata.name"], causes);
                }
            }
        }
    }
}

pub(super) fn class(class: &Value, causes: &mut Vec<Cause>) {
    if class["provisioner"].as_str().is_none_or(str::is_empty) {
        add(
            "provisioner".to_owned(),
            "required: a driver such as local, image or memory",
            causes,
        );
    }
    one_of("reclaimPolicy", &class["reclaimPolicy"], &RECLAIM_POLICIES, causes);
    one_of(
        "volumeBindingMode",
        &class["volumeBindingMode"],
        &["Immediate", "WaitForFirstConsumer"],
        causes,
    );
}

pub(super) fn attributes_class(class: &Value, causes: &mut Vec<Cause>) {
    name("driverName".to_owned(), &class["driverName"], causes);
    if class["parameters"].as_object().is_none_or(serde_json::Map::is_empty) {
        add(
            "parameters".to_owned(),
            "required: at least one parameter of the driver",
            causes,
        );
    }
}

pub(super) fn snapshot(spec: &Value, causes: &mut Vec<Cause>) {
    let claim = &spec["source"]["persistentVolumeClaimName"];
    name("spec.source.persistentVolumeClaimName".to_owned(), claim, causes);
}

/// Checks the claims in a pod's spec; `path` is its position in the object.
pub(super) fn pod(path: &str, spec: &Value, causes: &mut Vec<Cause>) {
    if let Some(policy) = spec["securityContext"].get("fsGroupChangePolicy") {
        one_of(
            &format!("{path}.securityContext.fsGroupChangePolicy"),
            policy,
            &["Always", "OnRootMismatch"],
            causes,
        );
    }
    for (number, volume) in list(&spec["volumes"]) {
        let (named, ephemeral) = (&volume["persistentVolumeClaim"], &volume["ephemeral"]);
        if !named.is_null() {
            name(
                format!("{path}.volumes[{number}].persistentVolumeClaim.claimName"),
                &named["claimName"],
                causes,
            );
        }
        if !ephemeral.is_null() {
            let at = format!("{path}.volumes[{number}].ephemeral.volumeClaimTemplate.spec");
            claim(&at, &ephemeral["volumeClaimTemplate"]["spec"], causes);
        }
    }
}

fn modes(at: &str, spec: &Value, causes: &mut Vec<Cause>) {
    let (field, modes) = (format!("{at}.accessModes"), storage::access_modes(spec));
    for (number, mode) in list(&spec["accessModes"]) {
        one_of(&format!("{field}[{number}]"), mode, &ACCESS_MODES, causes);
    }
    if modes.is_empty() {
        add(
            field,
            format!("required: at least one of {}", ACCESS_MODES.join(", ")),
            causes,
        );
    } else if modes.len() > 1 && modes.contains(&"ReadWriteOncePod") {
        add(field, "may not use ReadWriteOncePod with other access modes", causes);
    }
    if let Some(mode) = spec["volumeMode"]
        .as_str()
        .filter(|mode| !["", "Filesystem"].contains(mode))
    {
        let message = format!("\"{mode}\" is not supported: containers get no block devices; use Filesystem");
        add(format!("{at}.volumeMode"), message, causes);
    }
}

fn size(at: &str, resources: &Value, causes: &mut Vec<Cause>) {
    if storage::bytes(resources).is_none_or(|bytes| bytes == 0) {
        add(
            format!("{at}.storage"),
            "required: a size above 0, such as 10Gi",
            causes,
        );
    }
}

fn name(field: String, value: &Value, causes: &mut Vec<Cause>) {
    let name = value.as_str().unwrap_or_default();
    if !is_name(name) {
        add(field, bad_name(name), causes);
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    /// Returns the wrong fields of an object whose spec has one more field.
    fn wrong(kind: &str, mut spec: Value, field: &str, value: Value) -> String {
        spec[field] = value;
        let metadata = json!({"name": "a", "labels": {crate::storage::NODE_LABEL: "n1"}});
        let object = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec});
        let causes = manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
        causes
            .into_iter()
            .map(|cause| cause.field)
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn a_claim_has_a_size_and_access_modes_that_agree() {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        for (field, value, expected) in [
            ("storageClassName", json!(""), ""),
            ("accessModes", json!([]), "spec.accessModes"),
            (
                "accessModes",
                json!(["ReadWriteOncePod", "ReadOnlyMany"]),
                "spec.accessModes",
            ),
            (
                "resources",
                json!({"requests": {"storage": "-1"}}),
                "spec.resources.requests.storage",
            ),
            ("volumeMode", json!("Block"), "spec.volumeMode"),
            ("dataSource", json!({"kind": "Secret", "name": "s"}), "spec.dataSource"),
        ] {
            assert_eq!(wrong("PersistentVolumeClaim", spec.clone(), field, value), expected);
        }
    }

    #[test]
    fn a_volume_says_where_its_data_is() {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": 1000}});
        for (field, value, expected) in [
            ("hostPath", json!({"path": "/a"}), ""),
            ("hostPath", json!({"path": "/a/../b"}), "spec.hostPath.path"),
            (
                "local",
                json!({"path": "/a"}),
                "spec.nodeAffinity.required.nodeSelectorTerms",
            ),
            ("nfs", json!({"path": "/a"}), "spec.nfs spec"),
            (
                "csi",
                json!({"driver": "local", "volumeHandle": "../b"}),
                "spec.csi.volumeHandle",
            ),
        ] {
            assert_eq!(wrong("PersistentVolume", spec.clone(), field, value), expected);
        }
    }
}
