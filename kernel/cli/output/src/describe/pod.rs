//! Description of a pod.
use super::{
    page::Page,
    template::{containers, resources, seccomp, spread, tolerations},
    volumes::volumes,
};
use sampan_api::{
    pod_model::{is_finished, qos::QosClass},
    views::{List, Pod},
};
use sampan_manifests::doc::Doc;
use sampan_printers::{Moment, age, columns::or_else};

pub fn describe(doc: &Doc, now: Moment, page: &mut Page) {
    let pod = Pod::new(&doc.value);
    let spec = pod.spec();

    page.name(doc);
    page.field(0, "Priority", spec.priority().unwrap_or(0));
    page.field_if(0, "Priority Class Name", spec.priority_class_name());
    page.field_if(0, "Runtime Class Name", spec.runtime_class_name().unwrap_or_default());
    page.field(0, "Service Account", or_else(spec.service_account_name(), "default"));
    page.field(0, "Node", node(pod));
    page.field_if_some(0, "Start Time", pod.status().start_time().map(age::long));
    page.labels_and_annotations(doc);

    status(pod, now, page);
    seccomp(0, spec.security_context().seccomp_profile(), page);
    addresses(pod, page);
    controlled_by(doc, page);
    page.field_if(0, "NominatedNodeName", pod.status().nominated_node_name());

    if spec.resources().is_set() {
        page.head(0, "Resources");
        resources(1, spec.resources(), page);
    }
    all_containers(pod, page);

    readiness_gates(doc, page);
    conditions(pod, page);
    volumes(0, spec.volumes(), page);

    page.field(0, "QoS Class", quality(pod));
    page.map(0, "Node-Selectors", spec.node_selector());
    tolerations(0, spec.tolerations(), page);
    spread(0, spec.topology_spread_constraints(), page);
}

fn node(pod: Pod<'_>) -> String {
    match (pod.spec().node_name(), pod.status().host_ip()) {
        ("", _) => "<none>".to_owned(),
        (node, "") => node.to_owned(),
        (node, ip) => format!("{node}/{ip}"),
    }
}

fn status(pod: Pod<'_>, now: Moment, page: &mut Page) {
    let status = pod.status();
    match pod.metadata().deletion_timestamp() {
        Some(deleted) if !is_finished(status.phase()) => {
            page.field(0, "Status", format_args!("Terminating (lasts {})", now.since(deleted)));
            let grace = pod.metadata().deletion_grace_period_seconds().unwrap_or(0);
            page.field(0, "Termination Grace Period", format_args!("{grace}s"));
        }
        _ => page.field(0, "Status", status.phase()),
    }

    page.field_if(0, "Reason", status.reason());
    page.field_if(0, "Message", status.message());
}

fn addresses(pod: Pod<'_>, page: &mut Page) {
    page.field(0, "IP", pod.status().pod_ip());

    let all = pod.status().pod_ips();
    page.head_of(0, "IPs", all.as_slice());
    all.iter().for_each(|address| page.field(1, "IP", address.ip()));
}

/// Adds the controlling owner.
pub fn controlled_by(doc: &Doc, page: &mut Page) {
    if let Some(owner) = doc.object().controller() {
        page.field(0, "Controlled By", format_args!("{}/{}", owner.kind(), owner.name()));
    }
}

fn all_containers(pod: Pod<'_>, page: &mut Page) {
    let spec = pod.spec();
    let status = pod.status();
    // An ephemeral container has the fields of any other.
    let ephemeral = List::new(spec.ephemeral_containers().json());

    for (head, specs, statuses) in [
        (
            "Init Containers",
            spec.init_containers(),
            status.init_container_statuses(),
        ),
        ("Containers", spec.containers(), status.container_statuses()),
        ("Ephemeral Containers", ephemeral, status.ephemeral_container_statuses()),
    ] {
        if !specs.is_empty() {
            containers(0, head, specs, Some((pod, statuses)), page);
        }
    }
}

fn readiness_gates(doc: &Doc, page: &mut Page) {
    let gates = Pod::new(&doc.value).spec().readiness_gates();
    if gates.is_empty() {
        return;
    }

    page.head(0, "Readiness Gates");
    page.line(1, "Type\tStatus");
    for name in gates.iter().map(|gate| gate.condition_type()) {
        let status = or_else(doc.object().condition(name).status(), "<none>");
        page.line(1, format_args!("{name}\t{status}"));
    }
}

fn conditions(pod: Pod<'_>, page: &mut Page) {
    let conditions = pod.status().conditions();
    if conditions.is_empty() {
        return;
    }

    page.head(0, "Conditions");
    page.line(1, "Type\tStatus");
    for condition in conditions {
        page.line(1, format_args!("{}\t{}", condition.type_(), condition.status()));
    }
}

/// Returns the QoS class of a pod.
fn quality(pod: Pod<'_>) -> &str {
    match pod.status().qos_class() {
        "" => QosClass::of_json(pod.spec().json()).as_str(),
        reported => reported,
    }
}
