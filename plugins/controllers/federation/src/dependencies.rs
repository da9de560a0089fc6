//! The objects that a manifest needs beside it.
use crate::works::Role;
use federation_model::pod_template;
use sampan_sdk::{
    controller::{Key, Object, Query, Snapshot},
    metadata_of,
    pod_model::references,
    views::{Ingress, PodSpec, PodTemplateSpec, Secret, ServiceAccount, ServiceSpec},
};
use serde_json::{Value, json};

/// Data does not move with a claim, and is deleted with it. So only a selector propagates one.
const CLAIM: &str = "PersistentVolumeClaim";

/// Returns the kind and the name of each object that a manifest names. Members often have accounts, credentials of registries
/// and certificates of their own, so those are optional.
fn named(manifest: &Value) -> Vec<(&'static str, &str, Role)> {
    let pod = PodTemplateSpec::new(pod_template(manifest)).spec();
    let config_maps = references::config_maps(pod.json()).map(|name| ("ConfigMap", name, Role::Dependency));
    let secrets = references::secrets(pod.json()).map(|name| ("Secret", name, Role::Dependency));
    let mut found = Vec::from_iter(config_maps.chain(secrets));

    let account = if pod.has(PodSpec::SERVICE_ACCOUNT_NAME) {
        pod.service_account_name()
    } else {
        pod.service_account()
    };
    found.push(("ServiceAccount", account, Role::Optional));
    for secret in pod.image_pull_secrets() {
        found.push(("Secret", secret.name(), Role::Dependency));
    }
    for volume in pod.volumes() {
        found.push(("Secret", volume.csi().node_publish_secret_ref().name(), Role::Optional));
    }
    for volume in pod.volumes() {
        found.push((CLAIM, volume.persistent_volume_claim().claim_name(), Role::Optional));
    }

    for secret in ServiceAccount::new(manifest).image_pull_secrets() {
        found.push(("Secret", secret.name(), Role::Optional));
    }
    for tls in Ingress::new(manifest).spec().tls() {
        found.push(("Secret", tls.secret_name(), Role::Optional));
    }

    found.retain(|(_, name, _)| !name.is_empty());
    found
}

/// Returns the ids of the objects that a manifest names.
pub fn ids(manifest: &Value) -> impl Iterator<Item = String> {
    named(manifest)
        .into_iter()
        .map(|(kind, name, _)| format!("{kind}/{name}"))
}

/// Returns the hub's objects that go with a manifest: those that it names, and the Services that select its pods.
pub fn read(manifest: &Value, snapshot: &dyn Snapshot) -> Vec<(Object, Role)> {
    let namespace = metadata_of(manifest).namespace();
    let mut found = Vec::new();
    for (kind, name, role) in named(manifest).into_iter().filter(|(kind, ..)| *kind != CLAIM) {
        let key = Key::new(&format!("{}s", kind.to_lowercase()), namespace, name);
        let Some(object) = snapshot.get(&key).filter(is_portable) else {
            continue;
        };
        if kind == "ServiceAccount" {
            found.extend(read(&object.json, snapshot));
        }
        found.push((object, role));
    }

    if let Some(metadata) = pod_template(manifest).get(PodTemplateSpec::METADATA.name) {
        let pod = Object::new(Key::default(), 0, json!({"metadata": metadata}));
        let mut services = snapshot.list(&Query::in_namespace("services", namespace));
        services.retain(|one| {
            let labels = ServiceSpec::new(one.spec()).selector();
            is_portable(one) && pod.matches(&json!({"matchLabels": labels.json()}))
        });
        found.extend(services.into_iter().map(|service| (service, Role::Dependency)));
    }
    found
}

/// Returns false for objects that are being deleted, and for those that each cluster makes for itself.
pub fn is_portable(object: &Object) -> bool {
    let is_local = match (&*object.key.resource, object.name()) {
        ("configmaps", "kube-root-ca.crt") | ("serviceaccounts", "default") => true,
        ("services", "kubernetes") => object.key.namespace == "default",
        ("services", "kube-dns") => object.key.namespace == "kube-system",
        ("secrets", _) => Secret::new(&object.json).type_() == "kubernetes.io/service-account-token",
        _ => false,
    };
    !is_local && !object.is_deleting()
}
