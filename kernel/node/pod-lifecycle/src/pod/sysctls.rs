//! The kernel parameters that a pod sets, and those that a node allows.
use k8s_openapi::api::core::v1::Pod;
use sampan_shim::pod::SYSCTLS as NAMESPACED;
use std::{collections::BTreeMap, str::FromStr};

/// Kubernetes' safe set: these cannot affect the node or its other pods.
const SAFE: [&str; 14] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_notsent_lowat",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_slow_start_after_idle",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

/// The name of a namespaced sysctl, or the start of such names and `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SysctlPattern(pub String);

/// The error of a pattern that could match a sysctl of the node.
#[derive(Debug, thiserror::Error)]
#[error("expected a name below net., kernel.shm, kernel.msg, kernel.sem or fs.mqueue., which may end in *")]
pub struct NotNamespaced;

impl FromStr for SysctlPattern {
    type Err = NotNamespaced;

    fn from_str(text: &str) -> Result<Self, NotNamespaced> {
        let pattern = dotted(text);
        let name = pattern.strip_suffix('*').unwrap_or(&pattern);
        if name.contains('*') || !NAMESPACED.iter().any(|prefix| name.starts_with(prefix)) {
            return Err(NotNamespaced);
        }
        Ok(SysctlPattern(pattern))
    }
}

impl SysctlPattern {
    fn matches(&self, name: &str) -> bool {
        match self.0.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => self.0 == name,
        }
    }
}

/// Slashes may separate the parts of a name. A dot is then a part of an interface's name, which the shim refuses.
fn dotted(name: &str) -> String {
    if name.contains('.') {
        name.to_owned()
    } else {
        name.replace('/', ".")
    }
}

/// Returns the sysctls of a pod, by name.
pub fn of(pod: &Pod) -> BTreeMap<String, String> {
    let context = pod.spec.as_ref().and_then(|spec| spec.security_context.as_ref());
    let list = context.and_then(|context| context.sysctls.as_ref());
    list.into_iter()
        .flatten()
        .map(|sysctl| (dotted(&sysctl.name), sysctl.value.clone()))
        .collect()
}

/// Returns Kubernetes' message about the first sysctl that a pod may not set. `allowed` adds to the safe set.
pub fn forbidden(pod: &Pod, allowed: &[SysctlPattern]) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    of(pod).into_keys().find_map(|name| {
        let is_network = name.starts_with("net.");
        let why = if !SAFE.contains(&name.as_str()) && !allowed.iter().any(|pattern| pattern.matches(&name)) {
            "not allowlisted: name it in the node's --allowed-unsafe-sysctls"
        } else if is_network && spec.host_network == Some(true) {
            "not allowed with host net enabled"
        } else if !is_network && spec.host_ipc == Some(true) {
            "not allowed with host ipc enabled"
        } else {
            return None;
        };
        Some(format!("forbidden sysctl: \"{name}\" {why}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_sets_safe_sysctls_and_those_that_its_node_allows() {
        let allowed: [SysctlPattern; 2] = ["kernel.msg*", "net/core/somaxconn"].map(|text| text.parse().unwrap());
        let may_set = |name: &str, shared: &str| {
            let mut spec = json!({"containers": [], "securityContext": {"sysctls": [{"name": name, "value": "1"}]}});
            spec[shared] = json!(true);
            forbidden(&serde_json::from_value(json!({ "spec": spec })).unwrap(), &allowed).is_none()
        };
        for name in ["kernel/shm_rmid_forced", "kernel.msgmax", "net.core.somaxconn"] {
            assert!(may_set(name, "hostPID"), "{name}");
        }
        for name in ["kernel.shmmax", "net.core.somaxconn2", "vm.swappiness"] {
            assert!(!may_set(name, "hostPID"), "{name}");
        }
        assert!(!may_set("net.core.somaxconn", "hostNetwork") && !may_set("kernel.msgmax", "hostIPC"));
        for pattern in ["*", "kernel.*", "vm.swappiness", "net.*.rp_filter"] {
            assert!(pattern.parse::<SysctlPattern>().is_err(), "{pattern}");
        }
    }
}
