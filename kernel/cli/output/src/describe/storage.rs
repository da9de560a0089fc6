//! Descriptions of PersistentVolumes, claims, their classes, and CSINodes.
use super::{
    Related,
    page::Page,
    volumes::{self, data_source, storage},
};
use sampan_api::{
    storage::PodClaim,
    views::{
        CSINode, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimCondition, Pod,
        StorageClass, TopologySelectorTerm, VolumeAttributesClass,
    },
};
use sampan_kinds::{persistent_volume::claim_of, storage_class::is_default, volume::access_modes};
use sampan_manifests::doc::Doc;
use sampan_printers::{Moment, columns::joined};

pub fn volume(doc: &Doc, now: Moment, page: &mut Page) {
    let volume = PersistentVolume::new(&doc.value);
    let spec = volume.spec();

    page.field(0, "Name", doc.name());
    metadata(doc, page);
    page.field(0, "StorageClass", spec.storage_class_name());
    page.field(0, "Status", status(doc, volume.status().phase(), now));
    page.field(0, "Claim", claim_of(&doc.value));
    page.field(0, "Reclaim Policy", spec.persistent_volume_reclaim_policy());
    page.field(0, "Access Modes", access_modes(spec.json()));
    page.field(0, "VolumeMode", spec.volume_mode());
    page.field(0, "Capacity", storage(spec.capacity()));

    let required = spec.node_affinity().required().node_selector_terms();
    page.head_of(0, "Node Affinity", required.as_slice());
    if !required.is_empty() {
        page.head(1, "Required Terms");
        terms(2, required.iter().map(node_rules), page);
    }

    page.field(0, "Message", volume.status().message());
    page.field_if(0, "Error", volume.status().data().error());

    page.head(0, "Source");
    volumes::persistent_source(2, spec, page);
}

pub fn claim(doc: &Doc, related: &Related, now: Moment, page: &mut Page) {
    let claim = PersistentVolumeClaim::new(&doc.value);
    let spec = claim.spec();

    page.name(doc);
    page.field(0, "StorageClass", spec.storage_class_name().unwrap_or_default());
    page.field(0, "Status", status(doc, claim.status().phase(), now));
    page.field(0, "Volume", spec.volume_name());
    metadata(doc, page);
    page.field(0, "Capacity", storage(claim.status().capacity()));
    page.field(0, "Access Modes", access_modes(claim.status().json()));
    page.field(0, "VolumeMode", spec.volume_mode());
    data_source(0, spec, page);

    let users = related.pods.iter().filter(|pod| uses(pod, doc));
    page.list(0, "Used By", users.map(|pod| pod.name().to_owned()));

    let times = [
        PersistentVolumeClaimCondition::LAST_PROBE_TIME.name,
        PersistentVolumeClaimCondition::LAST_TRANSITION_TIME.name,
    ];
    page.conditions(doc, &times);
}

fn uses(pod: &Doc, claim: &Doc) -> bool {
    let volumes = Pod::new(&pod.value).spec().volumes();
    let claims = PodClaim::among(volumes.json(), pod.namespace(), pod.name());
    claims.iter().any(|used| used.key == claim.key())
}

pub fn class(doc: &Doc, page: &mut Page) {
    let class = StorageClass::new(&doc.value);
    page.field(0, "Name", doc.name());
    page.field(0, "IsDefaultClass", if is_default(&doc.value) { "Yes" } else { "No" });
    page.annotations(0, "Annotations", class.metadata().annotations());

    page.field(0, "Provisioner", class.provisioner());
    page.field(0, "Parameters", joined(class.parameters().json()));
    page.field(0, "AllowVolumeExpansion", class.allow_volume_expansion() == Some(true));
    page.head_of(0, "MountOptions", class.mount_options().as_slice());
    class.mount_options().iter().for_each(|option| page.line(1, option));
    page.field(0, "ReclaimPolicy", class.reclaim_policy());
    page.field(0, "VolumeBindingMode", class.volume_binding_mode());

    page.head_of(0, "AllowedTopologies", class.allowed_topologies().as_slice());
    terms(1, class.allowed_topologies().iter().map(topology_rules), page);
}

pub fn attributes_class(doc: &Doc, page: &mut Page) {
    let class = VolumeAttributesClass::new(&doc.value);
    page.field(0, "Name", doc.name());
    page.annotations(0, "Annotations", class.metadata().annotations());
    page.field(0, "DriverName", class.driver_name());
    page.field(0, "Parameters", joined(class.parameters().json()));
}

pub fn csi_node(doc: &Doc, page: &mut Page) {
    page.field(0, "Name", doc.name());
    page.metadata(doc);

    let drivers = CSINode::new(&doc.value).spec().drivers();
    page.head(0, "Spec");
    page.head_of(1, "Drivers", drivers.as_slice());
    for driver in drivers {
        page.head(2, driver.name());
        page.field(3, "Node ID", driver.node_id());
        if let Some(count) = driver.allocatable().count() {
            page.head(3, "Allocatables");
            page.field(4, "Count", count);
        }
        page.field(
            3,
            "Topology Keys",
            format_args!("[{}]", driver.topology_keys().join(",")),
        );
    }
}

fn status(doc: &Doc, phase: &str, now: Moment) -> String {
    match doc.metadata().deletion_timestamp() {
        None => phase.to_owned(),
        Some(deleted) => format!("Terminating (lasts {})", now.since(deleted)),
    }
}

fn metadata(doc: &Doc, page: &mut Page) {
    page.labels_and_annotations(doc);
    page.field(0, "Finalizers", format!("[{}]", doc.metadata().finalizers().join(",")));
}

/// Adds terms that select nodes, with one rule per line: `zone in [a,b]`.
fn terms(level: usize, terms: impl Iterator<Item = Vec<String>>, page: &mut Page) {
    for (index, rules) in terms.enumerate() {
        page.list(level, &format!("Term {index}"), rules);
    }
}

fn node_rules(term: NodeSelectorTerm<'_>) -> Vec<String> {
    let rules = term.match_expressions().iter().chain(term.match_fields());
    Vec::from_iter(rules.map(|rule| {
        let operator = rule.operator().to_lowercase();
        format!("{} {operator} [{}]", rule.key(), rule.values().join(","))
    }))
}

fn topology_rules(term: TopologySelectorTerm<'_>) -> Vec<String> {
    let rules = term.match_label_expressions().iter();
    Vec::from_iter(rules.map(|rule| format!("{} in [{}]", rule.key(), rule.values().join(","))))
}
