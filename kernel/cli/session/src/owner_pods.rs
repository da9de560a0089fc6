//! Pods and ports of workloads and Services.
use crate::Session;
use anyhow::{Result, bail};
use sampan_api::{LabelSelector, rpc};
use sampan_manifests::doc::{Doc, list};
use sampan_printers::columns;
use serde_json::Value;

/// Returns the pods of an object, ready ones first and terminating ones last.
///
/// # Errors
/// If the kind has no pods, or the object has none now.
pub async fn pods_of(owner: &Doc, session: &Session) -> Result<Vec<Doc>> {
    let mut labels = match owner.built_in_kind() {
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" => columns::selector(owner.at("/spec/selector")),
        "Job" => match columns::selector(owner.at("/spec/selector")) {
            none if none == "<none>" => columns::joined(owner.at("/spec/template/metadata/labels")),
            selector => selector,
        },
        "Service" | "ReplicationController" => columns::joined(owner.at("/spec/selector")),
        _ => bail!(
            "cannot get the pods of {}: specify a pod, deployment, replicaset, statefulset, daemonset, job or service",
            owner.full_name()
        ),
    };
    if labels == "<none>" {
        labels.clear();
    }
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
            !pod.at("/metadata/deletionTimestamp").is_null(),
            !columns::pod_is_ready(&pod.value),
            pod.text("/status/phase") != "Running",
            pod.name().to_owned(),
        )
    });
    Ok(found)
}

/// Returns the port of a Service by name or number, or the first port if `wanted` is empty.
///
/// # Errors
/// If there is no such port; lists the existing ones.
pub fn service_port<'a>(service: &'a Doc, wanted: &str) -> Result<&'a Value> {
    let ports = list(&service.value, "/spec/ports");
    let number: Option<u64> = wanted.parse().ok();
    let is_meant = |port: &&Value| {
        let by_number = number.is_some_and(|number| port["port"] == number);
        wanted.is_empty() || port["name"] == wanted || by_number
    };
    match ports.iter().find(is_meant) {
        Some(port) => Ok(port),
        None => bail!(
            "{} has no port {wanted}: it has {}",
            service.full_name(),
            format_ports(ports, "port")
        ),
    }
}

/// Lists ports for an error message.
pub fn format_ports(ports: &[Value], field: &str) -> String {
    let one = |port: &Value| match port["name"].as_str() {
        Some(name) => format!("{} ({name})", port[field]),
        None => port[field].to_string(),
    };
    if ports.is_empty() {
        "no declared ports".to_owned()
    } else {
        ports.iter().map(one).collect::<Vec<_>>().join(", ")
    }
}
