//! Descriptions of PersistentVolumes, claims and StorageClasses.
use super::{Related, page::Page};
use sampan_api::storage::PodClaim;
use sampan_kinds::{
    persistent_volume::claim_of,
    storage_class::is_default,
    volume::{access_modes, phase},
};
use sampan_manifests::doc::{Doc, at, list, plain, text, texts};
use serde_json::Value;

pub fn volume(doc: &Doc, page: &mut Page) {
    page.field(0, "Name", doc.name());
    metadata(doc, page);
    page.field(0, "StorageClass", doc.text("/spec/storageClassName"));
    page.field(0, "Status", phase(&doc.value));
    page.field(0, "Claim", claim_of(&doc.value));
    page.field(0, "Reclaim Policy", doc.text("/spec/persistentVolumeReclaimPolicy"));
    page.field(0, "Access Modes", access_modes(doc.at("/spec")));
    page.field(0, "VolumeMode", doc.text("/spec/volumeMode"));
    page.field(0, "Capacity", doc.text("/spec/capacity/storage"));
    let terms = list(&doc.value, "/spec/nodeAffinity/required/nodeSelectorTerms");
    page.list(0, "Node Affinity", terms.iter().map(term));
    page.field(0, "Message", doc.text("/status/message"));
    page.field_if(0, "Error", doc.text("/status/data/error"));
    page.head(0, "Source");
    page.field_if(2, "HostPath", doc.text("/spec/hostPath/path"));
    page.field_if(2, "Path", doc.text("/spec/local/path"));
    if !doc.at("/spec/csi").is_null() {
        page.field(2, "Driver", doc.text("/spec/csi/driver"));
        page.map(2, "VolumeAttributes", doc.at("/spec/csi/volumeAttributes"));
    }
}

pub fn claim(doc: &Doc, related: &Related, page: &mut Page) {
    page.field(0, "Name", doc.name());
    page.field(0, "Namespace", doc.namespace());
    page.field(0, "StorageClass", doc.text("/spec/storageClassName"));
    page.field(0, "Status", phase(&doc.value));
    page.field(0, "Volume", doc.text("/spec/volumeName"));
    metadata(doc, page);
    page.field(0, "Capacity", doc.text("/status/capacity/storage"));
    page.field(0, "Access Modes", access_modes(doc.at("/status")));
    page.field(0, "VolumeMode", doc.text("/spec/volumeMode"));
    if let Some(source) = ["dataSource", "dataSourceRef"]
        .iter()
        .find_map(|field| doc.at("/spec").get(field))
    {
        page.field(
            0,
            "DataSource",
            format!("{}/{}", text(source, "/kind"), text(source, "/name")),
        );
    }
    let uses = |pod: &&Doc| {
        let claims = PodClaim::among(pod.at("/spec/volumes"), pod.namespace(), pod.name());
        claims.iter().any(|claim| claim.key == doc.key())
    };
    page.list(
        0,
        "Used By",
        related.pods.iter().filter(uses).map(|pod| pod.name().to_owned()),
    );
    let conditions = list(&doc.value, "/status/conditions");
    if !conditions.is_empty() {
        page.head(0, "Conditions");
        let row = |condition| {
            ["/type", "/status", "/message"]
                .map(|field| text(condition, field).to_owned())
                .to_vec()
        };
        page.table(1, &["Type", "Status", "Message"], conditions.iter().map(row));
    }
}

pub fn class(doc: &Doc, page: &mut Page) {
    page.field(0, "Name", doc.name());
    page.field(0, "IsDefaultClass", if is_default(&doc.value) { "Yes" } else { "No" });
    page.annotations(0, "Annotations", doc.at("/metadata/annotations"));
    page.field(0, "Provisioner", doc.text("/provisioner"));
    page.map(0, "Parameters", doc.at("/parameters"));
    page.field(0, "AllowVolumeExpansion", doc.value["allowVolumeExpansion"] == true);
    page.list(0, "MountOptions", list(&doc.value, "/mountOptions").iter().map(plain));
    page.field(0, "ReclaimPolicy", doc.text("/reclaimPolicy"));
    page.field(0, "VolumeBindingMode", doc.text("/volumeBindingMode"));
    page.list(
        0,
        "AllowedTopologies",
        list(&doc.value, "/allowedTopologies").iter().map(term),
    );
}

pub fn attributes_class(doc: &Doc, page: &mut Page) {
    page.field(0, "Name", doc.name());
    page.annotations(0, "Annotations", doc.at("/metadata/annotations"));
    page.field(0, "DriverName", doc.text("/driverName"));
    page.map(0, "Parameters", doc.at("/parameters"));
}

/// Adds a pod's volume of the type `image`.
pub fn image_source(level: usize, source: &Value, page: &mut Page) {
    page.field(level, "Type", "Image (the files of an image, read-only)");
    page.field(level, "Reference", text(source, "/reference"));
    page.field(level, "PullPolicy", text(source, "/pullPolicy"));
}

/// Adds a pod's volume of the type `persistentVolumeClaim`.
pub fn claim_source(level: usize, source: &Value, page: &mut Page) {
    page.field(level, "Type", "PersistentVolumeClaim (a claim in the same namespace)");
    page.field(level, "ClaimName", text(source, "/claimName"));
    page.field(level, "ReadOnly", source["readOnly"] == true);
}

/// Adds a pod's volume of the type `ephemeral`.
pub fn ephemeral_source(level: usize, source: &Value, page: &mut Page) {
    let spec = at(source, "/volumeClaimTemplate/spec");
    page.field(level, "Type", "EphemeralVolume (a claim that goes with the pod)");
    page.field(level, "StorageClass", text(spec, "/storageClassName"));
    page.field(level, "Capacity", text(spec, "/resources/requests/storage"));
    page.field(level, "Access Modes", access_modes(spec));
}

fn metadata(doc: &Doc, page: &mut Page) {
    page.map(0, "Labels", doc.at("/metadata/labels"));
    page.annotations(0, "Annotations", doc.at("/metadata/annotations"));
    page.field(
        0,
        "Finalizers",
        format!("[{}]", texts(&doc.value, "/metadata/finalizers")),
    );
}

/// Formats a term that selects nodes: `zone in [a,b]`.
fn term(term: &Value) -> String {
    let rules = ["/matchExpressions", "/matchFields", "/matchLabelExpressions"].map(|field| list(term, field));
    let rule = |rule: &Value| {
        let operator = rule["operator"].as_str().unwrap_or("In").to_lowercase();
        format!("{} {operator} [{}]", text(rule, "/key"), texts(rule, "/values"))
    };
    rules.into_iter().flatten().map(rule).collect::<Vec<_>>().join(", ")
}
