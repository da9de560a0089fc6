//! Names in fields that refer to other objects. They follow when those objects are renamed.
//!
//! Source: `api/internal/konfig/builtinpluginconsts/namereference.go` in kubernetes-sigs/kustomize.
use super::{
    fields::{each, pod_spec},
    resource::{Resource, or_default},
};
use crate::{
    build_error::{Result, refuse},
    doc::AnyObject,
};
use sampan_api::kinds;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};

/// The kind that a field refers to, and the field's path.
type Reference = (&'static str, &'static [&'static str]);

/// References in a pod's spec.
const OF_PODS: &[Reference] = &[
    ("ConfigMap", &["volumes", "configMap", "name"]),
    ("ConfigMap", &["volumes", "projected", "sources", "configMap", "name"]),
    (
        "ConfigMap",
        &["containers", "env", "valueFrom", "configMapKeyRef", "name"],
    ),
    ("ConfigMap", &["containers", "envFrom", "configMapRef", "name"]),
    (
        "ConfigMap",
        &["initContainers", "env", "valueFrom", "configMapKeyRef", "name"],
    ),
    ("ConfigMap", &["initContainers", "envFrom", "configMapRef", "name"]),
    ("Secret", &["volumes", "secret", "secretName"]),
    ("Secret", &["volumes", "projected", "sources", "secret", "name"]),
    ("Secret", &["containers", "env", "valueFrom", "secretKeyRef", "name"]),
    ("Secret", &["containers", "envFrom", "secretRef", "name"]),
    (
        "Secret",
        &["initContainers", "env", "valueFrom", "secretKeyRef", "name"],
    ),
    ("Secret", &["initContainers", "envFrom", "secretRef", "name"]),
    ("Secret", &["imagePullSecrets", "name"]),
    ("ServiceAccount", &["serviceAccountName"]),
    ("PriorityClass", &["priorityClassName"]),
];

const OF_INGRESSES: &[Reference] = &[
    ("Secret", &["spec", "tls", "secretName"]),
    (
        "Service",
        &["spec", "rules", "http", "paths", "backend", "service", "name"],
    ),
    ("Service", &["spec", "defaultBackend", "service", "name"]),
    ("IngressClass", &["spec", "ingressClassName"]),
];

const OF_STATEFUL_SETS: &[Reference] = &[
    ("Service", &["spec", "serviceName"]),
    (
        "StorageClass",
        &["spec", "volumeClaimTemplates", "spec", "storageClassName"],
    ),
];

const OF_SERVICE_ACCOUNTS: &[Reference] = &[("Secret", &["imagePullSecrets", "name"])];

/// An object that was renamed.
struct Renamed {
    name: String,
    /// Empty if objects in all namespaces can refer to it.
    namespace: String,
    prefixes: Vec<String>,
    suffixes: Vec<String>,
}

/// Renamed objects by kind and earlier name.
type Index = HashMap<(String, String), Vec<Renamed>>;

/// Updates all references to objects that were renamed.
///
/// # Errors
/// If a reference could mean several objects.
pub fn update(resources: &mut [Resource]) -> Result<()> {
    let index = index(resources);
    if index.is_empty() {
        return Ok(());
    }
    for resource in resources {
        let (prefix, references): (&[&str], &[Reference]) = match (resource.kind(), pod_spec(resource.kind())) {
            ("Ingress", _) => (&[], OF_INGRESSES),
            ("ServiceAccount", _) => (&[], OF_SERVICE_ACCOUNTS),
            (_, Some(spec)) => (spec, OF_PODS),
            _ => continue,
        };
        for (kind, field) in references {
            update_field(resource, kind, &[prefix, *field].concat(), &index)?;
        }
        if resource.kind() == "StatefulSet" {
            for (kind, field) in OF_STATEFUL_SETS {
                update_field(resource, kind, field, &index)?;
            }
        }
    }
    Ok(())
}

fn index(resources: &[Resource]) -> Index {
    let mut index = Index::new();
    for resource in resources {
        let kind = kinds::of_manifest(resource.api_version(), resource.kind());
        let is_global = resource.kind() == "ServiceAccount" || kind.is_ok_and(|kind| !kind.namespaced);
        let earlier: BTreeSet<&str> = resource.earlier.iter().map(|earlier| earlier.name.as_str()).collect();
        for name in earlier {
            let renamed = Renamed {
                name: resource.name().to_owned(),
                namespace: if is_global {
                    String::new()
                } else {
                    resource.namespace().to_owned()
                },
                prefixes: resource.prefixes.clone(),
                suffixes: resource.suffixes.clone(),
            };
            let key = (resource.kind().to_owned(), name.to_owned());
            index.entry(key).or_default().push(renamed);
        }
    }
    index
}

fn update_field(resource: &mut Resource, kind: &str, path: &[&str], index: &Index) -> Result<()> {
    let mut ambiguous = None;
    // The value is taken out, so that the resource can be read while its fields are changed.
    let mut value = std::mem::take(&mut resource.manifest.value);
    let namespace = or_default(AnyObject::new(&value).metadata().namespace()).to_owned();
    each(&mut value, path, &mut |field: &mut Value| {
        let Some(name) = field.as_str() else { return };
        let Some(candidates) = index.get(&(kind.to_owned(), name.to_owned())) else {
            return;
        };
        match choose(candidates, &namespace, resource) {
            Ok(None) => {}
            Ok(Some(renamed)) => *field = Value::String(renamed.name.clone()),
            Err(names) => ambiguous = Some(format!("the {kind} \"{name}\" could be {}", names.join(" or "))),
        }
    });
    resource.manifest.value = value;
    match ambiguous {
        Some(message) => refuse!(Invalid, "{}: {message}: name it in full", resource.manifest.place("")),
        None => Ok(()),
    }
}

/// Returns the object that a name means: one of the same namespace, and of several the one that went through the same
/// kustomizations.
///
/// # Errors
/// The names of all candidates, if several are left.
fn choose<'a>(
    candidates: &'a [Renamed],
    namespace: &str,
    referrer: &Resource,
) -> Result<Option<&'a Renamed>, Vec<&'a str>> {
    let is_near = |renamed: &&Renamed| renamed.namespace.is_empty() || renamed.namespace == namespace;
    let mut left: Vec<&Renamed> = candidates.iter().filter(is_near).collect();
    for allow_none in [true, false] {
        if left.len() < 2 {
            break;
        }
        left.retain(|renamed| {
            ends_alike(&renamed.prefixes, &referrer.prefixes, allow_none)
                && ends_alike(&renamed.suffixes, &referrer.suffixes, allow_none)
        });
    }
    let names: BTreeSet<&str> = left.iter().map(|renamed| renamed.name.as_str()).collect();
    if names.len() > 1 {
        return Err(names.into_iter().collect());
    }
    Ok(left.first().copied())
}

/// Reports whether the shorter list is the end of the longer one. An empty list is the end of others only if allowed.
fn ends_alike(one: &[String], other: &[String], allow_none: bool) -> bool {
    if one.is_empty() || other.is_empty() {
        return allow_none || one.len() == other.len();
    }
    one.ends_with(other) || other.ends_with(one)
}
