//! Resource limits and requests of a container, and of a pod.
use super::{
    ConfigError,
    priority::{is_critical, qos_class},
};
use k8s_openapi::{
    api::core::v1::{self as core, Pod},
    apimachinery::pkg::api::resource::Quantity,
};
use sampan_api::{
    pod_model::{containers::is_sidecar, qos::QosClass, resources::Peak},
    quantity,
};
use std::collections::BTreeSet;

/// Resources of a container. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// CPU limit in milli-CPUs.
    pub milli_cpu: Option<u64>,
    /// CPU request in milli-CPUs, which determines its weight under contention.
    pub requested_milli_cpu: u64,
    /// Memory limit in bytes.
    pub memory: Option<u64>,
    /// Swap in bytes.
    pub swap: u64,
    /// The period of the CPU limit in microseconds, if the node has set one.
    pub cpu_period: Option<u64>,
    /// Order in which processes are killed when the node is out of memory: -1000 (last) to 1000 (first).
    pub oom_score_adj: i32,
}

/// Reads a container's resources. A limit of its pod counts where it has none, or a higher one.
///
/// # Errors
/// If a quantity is invalid.
pub fn limits(pod: &Pod, container: &core::Container, node_memory: u64) -> Result<Limits, ConfigError> {
    let mut resources = container.resources.clone().unwrap_or_default();
    let of_pod = pod
        .spec
        .as_ref()
        .and_then(quantity::pod_level)
        .cloned()
        .unwrap_or_default();
    for (name, most) in of_pod.limits.into_iter().flatten() {
        let limits = resources.limits.get_or_insert_default();
        let [own, of_pod] =
            [limits.get(&name), Some(&most)].map(|one| one.map_or(0, |one| quantity::amount(&name, &one.0)));
        if of_pod > 0 && !(1..=of_pod).contains(&own) {
            limits.insert(name, most);
        }
    }
    // A dormant pod has no cgroup above that of its container.
    if super::runtime_class::is_dormant(pod) {
        resources
            .requests
            .get_or_insert_default()
            .extend(of_pod.requests.into_iter().flatten());
    }
    let mut limits = parse(&format!("container {}", container.name), resources)?;
    limits.oom_score_adj = oom_score_adj(pod, container, node_memory);
    Ok(limits)
}

/// Returns the resources of a pod: its own, or else the sums. A limit that it lacks is that of its containers, if all have one.
pub fn pod_resources(spec: &core::PodSpec) -> core::ResourceRequirements {
    let mut resources = quantity::pod_level(spec).cloned().unwrap_or_else(|| {
        let names = BTreeSet::from_iter(quantity::request_parts(spec).flat_map(|(_, requests)| requests.into_keys()));
        let sums = names
            .into_iter()
            .map(|name| (name.to_owned(), formatted(name, quantity::pod_request(spec, name))));
        core::ResourceRequirements {
            requests: Some(sums.collect()),
            ..Default::default()
        }
    });
    for name in ["cpu", "memory"] {
        let is_limited = |container: &core::Container| {
            let limit = container
                .resources
                .as_ref()
                .and_then(|own| own.limits.as_ref()?.get(name));
            limit.is_some_and(|limit| quantity::amount(name, &limit.0) > 0)
        };
        if quantity::containers(spec).all(|(_, container)| is_limited(container)) {
            let limits = resources.limits.get_or_insert_default();
            limits.entry(name.to_owned()).or_insert_with(|| pod_limit(spec, name));
        }
    }
    resources
}

/// Returns the limits of a pod's cgroup, which include its overhead; `None` if it has none.
pub fn pod_limits(spec: &core::PodSpec) -> Option<Limits> {
    let mut resources = pod_resources(spec);
    for (name, limit) in resources.limits.as_mut()? {
        *limit = pod_limit(spec, name);
    }
    let mut limits = parse("pod", resources).ok()?;
    limits.requested_milli_cpu = quantity::pod_request(spec, "cpu");
    Some(limits)
}

fn pod_limit(spec: &core::PodSpec, name: &str) -> Quantity {
    let parse = if name == "cpu" {
        quantity::millis
    } else {
        quantity::units
    };
    formatted(name, quantity::pod_limit(spec, name, parse).unwrap_or(0))
}

/// Returns the quantity of milli-CPUs, or of the units of another resource.
pub fn formatted(name: &str, amount: u64) -> Quantity {
    Quantity(match name {
        "cpu" => quantity::format_millis(amount),
        _ => quantity::format_bytes(amount),
    })
}

fn parse(owner: &str, resources: core::ResourceRequirements) -> Result<Limits, ConfigError> {
    let limits = resources.limits.unwrap_or_default();
    let requests = resources.requests.unwrap_or_default();
    let read = |name: &str, own: &std::collections::BTreeMap<_, _>| -> Result<Option<u64>, ConfigError> {
        let Some(quantity) = own.get(name) else { return Ok(None) };
        let quantity: &Quantity = quantity;
        let value = if name == "cpu" {
            quantity::millis(&quantity.0)
        } else {
            quantity::units(&quantity.0)
        };
        let value = value.map_err(|e| ConfigError::config(format!("{owner}: {name}: {e}")))?;
        Ok(u64::try_from(value).ok().filter(|value| *value > 0))
    };
    let milli_cpu = read("cpu", &limits)?;
    let memory = read("memory", &limits)?;
    let requested_milli_cpu = read("cpu", &requests)?.or(milli_cpu).unwrap_or(0);
    Ok(Limits {
        milli_cpu,
        requested_milli_cpu,
        memory,
        ..Limits::default()
    })
}

/// Returns the kubelet's score: containers with larger requests are killed later.
fn oom_score_adj(pod: &Pod, container: &core::Container, node_memory: u64) -> i32 {
    let Some(spec) = &pod.spec else { return 1000 };
    let is_node_critical = is_critical(pod) && spec.priority_class_name.as_deref() == Some("system-node-critical");
    match qos_class(pod) {
        class if class == QosClass::Guaranteed || is_node_critical => return -997,
        QosClass::BestEffort => return 1000,
        _ => {}
    }

    let request = |one: &core::Container| {
        quantity::container_requests(one)
            .get("memory")
            .map_or(0, |text| quantity::amount("memory", text))
    };

    let mut requested = i128::from(request(container));
    // A sidecar is not killed before all the containers that it serves.
    if is_sidecar(container.restart_policy.as_deref())
        && let Some(least) = spec.containers.iter().map(request).min()
    {
        requested = requested.max(least.into());
    }

    // The containers share what the pod requests beyond their sum.
    if let Some(of_pod) = spec
        .resources
        .as_ref()
        .and_then(|own| own.requests.as_ref()?.get("memory"))
    {
        let mut sum = Peak::<i64>::default();
        quantity::containers(spec).for_each(|(role, one)| sum.add(role, &request(one)));
        let rest = (quantity::amount("memory", &of_pod.0) - sum.total()).max(0);
        requested += i128::from(rest) / quantity::containers(spec).count().max(1) as i128;
    }

    let share = 1000 * requested / i128::from(node_memory.max(1));
    (1000 - i32::try_from(share).unwrap_or(1000)).clamp(3, 999)
}

/// Converts a CPU request to the weight of a cgroup, in which 1024 stands for one core.
pub fn cpu_shares(milli_cpu: u64) -> u64 {
    (milli_cpu.saturating_mul(1024) / 1000).clamp(2, 262_144)
}

/// Returns the weight of a pod among the others: that of the request by which it was scheduled.
pub fn pod_cpu_shares(pod: &Pod) -> u64 {
    let requests = pod.spec.as_ref().and_then(|spec| quantity::pod_requests(spec).ok());
    cpu_shares(requests.map_or(0, |requests| requests.milli_cpu))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of(resources: serde_json::Value) -> Result<Limits, ConfigError> {
        let spec = json!({"containers": [{"name": "c", "resources": resources}]});
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let container = pod.spec.as_ref().unwrap().containers[0].clone();
        limits(&pod, &container, 1 << 30)
    }

    #[test]
    fn containers_share_the_resources_of_their_pod() {
        let container =
            |memory: &str| json!({"name": "c", "resources": {"requests": {"memory": memory}, "limits": {"cpu": "1"}}});
        let spec = json!({"containers": [container("0"), container("200")], "overhead": {"memory": "5"},
            "resources": {"requests": {"memory": "400"}, "limits": {"memory": "800"}}});
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let spec = pod.spec.as_ref().unwrap();
        let [first, second] = [0, 1].map(|at| limits(&pod, &spec.containers[at], 1000).unwrap());
        assert_eq!(
            (first.memory, first.oom_score_adj, second.oom_score_adj),
            (Some(800), 900, 700)
        );
        let whole = pod_limits(spec).unwrap();
        assert_eq!((whole.milli_cpu, whole.memory), (Some(2000), Some(805)));
    }

    #[test]
    fn limits_and_requests() {
        let limits = of(json!({"limits": {"cpu": "500m", "memory": "64Mi"}})).unwrap();
        let all = Limits {
            milli_cpu: Some(500),
            requested_milli_cpu: 500,
            memory: Some(64 << 20),
            oom_score_adj: -997,
            ..Limits::default()
        };
        assert_eq!(limits, all);
        let burstable = of(json!({"requests": {"memory": "512Mi", "cpu": "100m"}})).unwrap();
        assert_eq!(
            (burstable.memory, burstable.requested_milli_cpu, burstable.oom_score_adj),
            (None, 100, 500)
        );
        assert_eq!(
            of(json!({})).unwrap(),
            Limits {
                oom_score_adj: 1000,
                ..Limits::default()
            }
        );
        assert!(
            of(json!({"limits": {"memory": "lots"}}))
                .unwrap_err()
                .message
                .contains("\"lots\" is not a quantity")
        );
    }
}
