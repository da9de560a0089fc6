//! Pods and ports of workloads and Services.
use crate::Session;
use anyhow::{Result, bail};
use sampan_api::{
    LabelSelector, rpc,
    views::{Deployment, Job, Pod, Service, ServicePort},
};
use sampan_manifests::doc::Doc;
use sampan_printers::columns;
use serde_json::Value;

/// Returns the pods of an object, ready ones first and terminating ones last.
///
/// # Errors
/// If the kind has no pods, or the object has none now.
pub async fn pods_of(owner: &Doc, session: &Session) -> Result<Vec<Doc>> {
    let labels = selector_of(owner)?;
    LabelSelector::parse(&labels)?;

    let selection = rpc::Selection::within("pods", owner.namespace()).with_labels(labels);
    let mut found = session.list(&selection).await?.objects;
    if owner.kind.kind == "Job" {
        found.retain(|pod| pod.is_owned_by(owner));
    }
    if found.is_empty() {
        bail!(
            "{} has no pods now: see `sampan describe {}`",
            owner.full_name(),
            owner.full_name()
        );
    }

    found.sort_by_key(|pod| {
        (
            pod.metadata().deletion_timestamp().is_some(),
            !columns::pod_is_ready(&pod.value),
            Pod::new(&pod.value).status().phase() != "Running",
            pod.name().to_owned(),
        )
    });
    Ok(found)
}

/// Returns the label selector of an object's pods. It is empty if the object has none.
///
/// # Errors
/// If the kind has no pods.
pub fn selector_of(owner: &Doc) -> Result<String> {
    let value = &owner.value;
    let labels = match owner.built_in_kind() {
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" => {
            columns::selector(Deployment::new(value).spec().selector().json())
        }
        "Job" => {
            let spec = Job::new(value).spec();
            match columns::selector(spec.selector().json()) {
                none if none == "<none>" => columns::joined(spec.template().metadata().labels().json()),
                selector => selector,
            }
        }
        "Service" | "ReplicationController" => columns::joined(Service::new(value).spec().selector().json()),
        _ => bail!(
            "cannot get the pods of {}: specify a pod, deployment, replicaset, statefulset, daemonset, job or service",
            owner.full_name()
        ),
    };
    Ok(if labels == "<none>" { String::new() } else { labels })
}

/// Returns the port of a Service by name or number, or the first port if `wanted` is empty.
///
/// # Errors
/// If there is no such port; lists the existing ones.
pub fn service_port<'a>(service: &'a Doc, wanted: &str) -> Result<&'a Value> {
    let ports = Service::new(&service.value).spec().ports();
    let number: Option<i64> = wanted.parse().ok();
    let is_meant = |port: &ServicePort<'_>| wanted.is_empty() || port.name() == wanted || Some(port.port()) == number;

    match ports.iter().find(is_meant) {
        Some(port) => Ok(port.json()),
        None => bail!(
            "{} has no port {wanted}: it has {}",
            service.full_name(),
            format_ports(ports.as_slice(), ServicePort::PORT.name)
        ),
    }
}

/// Lists the ports of a Service or a container for an error message. `field` is the one with their numbers.
pub fn format_ports(ports: &[Value], field: &str) -> String {
    let one = |port: &Value| match port[ServicePort::NAME].as_str() {
        Some(name) => format!("{} ({name})", port[field]),
        None => port[field].to_string(),
    };
    if ports.is_empty() {
        "no declared ports".to_owned()
    } else {
        ports.iter().map(one).collect::<Vec<_>>().join(", ")
    }
}
