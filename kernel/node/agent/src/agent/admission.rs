//! Rejects pods that cannot run on this node: those for another operating system, with a forbidden sysctl, or with a host port
//! that another pod has. Reasons and messages are Kubernetes'.
use super::pod_controller::PodEntry;
use crate::{
    config::AgentConfig,
    pod::sysctls,
    reconcile::{Deletion, Desired},
};
use sampan_network::host_ports;
use sampan_node_plugins::network::Protocol;

/// Why a pod is rejected.
pub struct Refusal {
    pub reason: &'static str,
    pub message: String,
}

/// Checks whether a new pod can run on this node, beside the others.
pub fn refusal<'a>(
    desired: &Desired,
    config: &AgentConfig,
    others: impl Iterator<Item = &'a PodEntry>,
) -> Option<Refusal> {
    let os = desired.pod.spec.as_ref().and_then(|spec| spec.os.as_ref());
    if os.is_some_and(|os| !matches!(os.name.as_str(), "" | "linux")) {
        return Some(Refusal {
            reason: "PodOSNotSupported",
            message: "Failed to admit pod as the OS field doesn't match node OS".to_owned(),
        });
    }
    if let Some(message) = sysctls::forbidden(&desired.pod, &config.allowed_unsafe_sysctls) {
        return Some(Refusal {
            reason: "SysctlForbidden",
            message,
        });
    }
    port_conflict(desired, others)
}

/// Checks the host ports of a pod, which may have been bound without the scheduler (`spec.nodeName`).
fn port_conflict<'a>(desired: &Desired, others: impl Iterator<Item = &'a PodEntry>) -> Option<Refusal> {
    let wanted = host_ports(&desired.pod);
    if wanted.is_empty() {
        return None;
    }
    // Pods that are gone or have ended no longer hold ports, even if their removal is not finished.
    let here = others.filter(|entry| entry.desired.deletion != Deletion::Gone && !entry.actual.has_ended());
    let (port, holder) = here.into_iter().find_map(|entry| {
        let held = host_ports(&entry.desired.pod);
        let port = wanted.iter().find(|one| {
            held.iter().any(|other| {
                // A host port without an address is on all addresses.
                let apart = one.address.zip(other.address).is_some_and(|(a, b)| a != b);
                one.number == other.number && one.protocol == other.protocol && !apart
            })
        })?;
        Some((port.clone(), &entry.desired))
    })?;
    let protocol = match port.protocol {
        Protocol::Tcp => "TCP",
        Protocol::Udp => "UDP",
        Protocol::Sctp => "SCTP",
    };
    Some(Refusal {
        reason: "NodePorts",
        message: format!(
            "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports: {}/{protocol} is used by \
             pod {}/{}",
            port.number, holder.namespace, holder.name
        ),
    })
}
