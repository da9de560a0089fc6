//! A node's settings for CPUs and memory, and what they mean for a pod.
use super::{
    huge_pages,
    priority::{is_critical, qos_class},
    runtime_class::is_dormant,
};
use k8s_openapi::api::core::v1::{Container, Pod};
use sampan_api::{
    pod_model::{containers::is_sidecar, qos::QosClass},
    quantity,
};
use sampan_devices::topology::{CpuPolicy, MemoryPolicy, Policies, Request, Resource, TopologyPolicy};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SwapBehavior {
    #[default]
    NoSwap,
    LimitedSwap,
}

#[derive(Clone, Debug, Default)]
pub struct ResourceConfig {
    pub policies: Policies,
    /// Quantities by resource.
    pub system_reserved: BTreeMap<String, String>,
    pub kube_reserved: BTreeMap<String, String>,
    /// The period of CPU limits in microseconds. `None`: the kernel's.
    pub cpu_period: Option<u64>,
    pub swap: SwapBehavior,
}

/// Returns the resource for `memory` or a name of huge pages.
pub fn memory_resource(name: &str) -> Option<Resource> {
    match name.strip_prefix(huge_pages::PREFIX) {
        Some(size) => Some(Resource::HugePages(quantity::units(size).ok()?.try_into().ok()?)),
        None => (name == "memory").then_some(Resource::Memory),
    }
}

/// The inverse of [`memory_resource`].
pub fn memory_name(resource: &Resource) -> String {
    match resource {
        Resource::HugePages(size) => format!("{}{}", huge_pages::PREFIX, quantity::format_bytes(*size)),
        _ => "memory".to_owned(),
    }
}

/// Returns whether the static policies apply to a pod.
pub fn can_be_pinned(pod: &Pod) -> bool {
    qos_class(pod) == QosClass::Guaranteed
        && pod.spec.as_ref().and_then(quantity::pod_level).is_none()
        && !is_dormant(pod)
}

fn request(container: &Container, name: &str) -> u64 {
    quantity::container_requests(container)
        .get(name)
        .map_or(0, |text| quantity::amount(name, text).unsigned_abs())
}

impl ResourceConfig {
    /// Returns the milli-CPUs or bytes of a resource that pods cannot request.
    pub fn reserved(&self, name: &str) -> u64 {
        if name == "cpu" && !self.policies.reserved_cpus.is_empty() {
            return self.policies.reserved_cpus.len() as u64 * 1000;
        }
        let lists = [&self.system_reserved, &self.kube_reserved]
            .into_iter()
            .filter_map(|list| list.get(name));
        let sum: u64 = lists.map(|text| quantity::amount(name, text).unsigned_abs()).sum();
        let by_node = self
            .policies
            .reserved_memory
            .values()
            .filter_map(|all| all.get(&memory_resource(name)?));
        sum.max(by_node.copied().fold(0, u64::saturating_add))
    }

    pub fn reserved_cpu_count(&self) -> usize {
        self.reserved("cpu").div_ceil(1000) as usize
    }

    /// Returns what the policies pin for each container, in the order of their starts; none if they pin nothing.
    pub fn requests(&self, pod: &Pod, is_device: impl Fn(&str) -> bool) -> Vec<Request> {
        let Some(spec) = &pod.spec else { return Vec::new() };
        let policies = &self.policies;
        let is_pinned = can_be_pinned(pod);

        let pinned = |(name, text): (&str, &str)| {
            let amount = quantity::amount(name, text).unsigned_abs();
            let (applies, resource, unit) = match (name, memory_resource(name)) {
                ("cpu", _) => (is_pinned && policies.cpu == CpuPolicy::Static, Resource::Cpu, 1000),
                (_, Some(memory)) => (is_pinned && policies.memory == MemoryPolicy::Static, memory, 1),
                _ => (
                    policies.topology != TopologyPolicy::None && is_device(name),
                    Resource::Device(name.to_owned()),
                    1,
                ),
            };
            (applies && amount > 0 && amount.is_multiple_of(unit)).then_some((resource, amount / unit))
        };

        let init = spec
            .init_containers
            .iter()
            .flatten()
            .map(|one| (one, !is_sidecar(one.restart_policy.as_deref())));
        let all = init
            .chain(spec.containers.iter().map(|one| (one, false)))
            .map(|(one, is_init)| Request {
                container: one.name.clone(),
                is_init,
                amounts: quantity::container_requests(one)
                    .into_iter()
                    .filter_map(pinned)
                    .collect(),
            });
        let all = Vec::from_iter(all);

        if all.iter().all(|one| one.amounts.is_empty()) {
            Vec::new()
        } else {
            all
        }
    }

    /// Returns the kubelet's message if a static policy forbids a resize.
    pub fn infeasible_resize(&self, from: &Pod, to: &Pod) -> Option<String> {
        let changes = |name: &str| {
            let [from, to] = [from, to].map(|pod| pod.spec.iter().flat_map(quantity::containers));
            from.zip(to)
                .any(|((_, from), (_, to))| request(from, name) != request(to, name))
        };
        let policy = match (self.policies.cpu, self.policies.memory) {
            (CpuPolicy::Static, _) if changes("cpu") => "CPU Manager policy \"static\"",
            (_, MemoryPolicy::Static) if changes("memory") => "Memory Manager policy \"Static\"",
            _ => return None,
        };
        (qos_class(from) == QosClass::Guaranteed)
            .then(|| format!("Resize is infeasible for Guaranteed Pods alongside {policy}"))
    }

    /// Returns a container's swap in bytes: the share of the node's that its request is of the node's memory.
    pub fn swap_limit(&self, pod: &Pod, container: &Container, node_memory: u64, node_swap: u64) -> u64 {
        if self.swap == SwapBehavior::NoSwap || qos_class(pod) != QosClass::Burstable || is_critical(pod) {
            return 0;
        }
        let requested = request(container, "memory");
        let limit = container
            .resources
            .as_ref()
            .and_then(|own| own.limits.as_ref()?.get("memory"));
        if requested > node_memory
            || limit.is_some_and(|limit| quantity::amount("memory", &limit.0).unsigned_abs() == requested)
        {
            return 0;
        }
        (u128::from(requested) * u128::from(node_swap) / u128::from(node_memory.max(1))) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(resources: Value, mut spec: Value) -> Pod {
        spec["containers"] = json!([{"name": "c", "resources": resources}]);
        serde_json::from_value(json!({"spec": spec})).unwrap()
    }

    #[test]
    fn only_whole_cpus_of_guaranteed_containers_are_pinned() {
        let mut config = ResourceConfig::default();
        config.policies.cpu = CpuPolicy::Static;
        let size = |list: &str, cpu: &str| json!({list: {"cpu": cpu, "memory": "1"}});
        let of = |resources, spec| config.requests(&pod(resources, spec), |_| false);
        assert_eq!(of(size("limits", "2"), json!({}))[0].amounts[&Resource::Cpu], 2);
        assert!(of(size("limits", "1500m"), json!({})).is_empty());
        assert!(of(size("requests", "2"), json!({})).is_empty());
        assert!(of(size("limits", "2"), json!({"resources": size("limits", "2")})).is_empty());
    }

    #[test]
    fn only_containers_that_can_burst_get_swap() {
        let of = |swap, limit: &str, priority: i32| {
            let pod = pod(
                json!({"requests": {"memory": "100"}, "limits": {"memory": limit}}),
                json!({"priority": priority}),
            );
            let config = ResourceConfig {
                swap,
                ..ResourceConfig::default()
            };
            config.swap_limit(&pod, &pod.spec.as_ref().unwrap().containers[0], 1000, 500)
        };
        assert_eq!(of(SwapBehavior::LimitedSwap, "200", 0), 50);
        assert_eq!(of(SwapBehavior::LimitedSwap, "100", 0), 0);
        assert_eq!(of(SwapBehavior::LimitedSwap, "200", 2_000_000_000), 0);
        assert_eq!(of(SwapBehavior::NoSwap, "200", 0), 0);
    }
}
