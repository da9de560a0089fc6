//! Reads the processor time and the memory that the node and its pods use.
pub(super) mod details;

use crate::node::Node;
use sampan_api::{ApiError, rpc};
use std::{fs, sync::Arc};

/// Length of the kernel's unit of time in `/proc/stat` (`USER_HZ`), in microseconds.
const TICK_MICROS: u64 = 10_000;

/// Takes a sample of the counters of this node and its pods.
///
/// # Errors
/// If the agent is shutting down.
pub async fn sample(node: Arc<Node>, with_details: bool) -> Result<rpc::UsageResponse, ApiError> {
    // The kernel may take milliseconds for the memory of a busy cgroup.
    let sampled = tokio::task::spawn_blocking(move || {
        let mut usage = read(&node);
        if with_details {
            details::add(&node, &mut usage);
        }
        usage
    })
    .await;
    let node = sampled.map_err(|_| ApiError::unavailable("the agent is shutting down"))?;
    Ok(rpc::UsageResponse {
        nodes: vec![node],
        ..rpc::UsageResponse::default()
    })
}

/// Returns which dormant pods of a namespace sleep; empty stands for all.
pub fn dormant_pods(node: &Node, wanted: &str) -> rpc::ListDormantPodsResponse {
    let mut found = rpc::ListDormantPodsResponse::default();
    for ((namespace, _), view) in node.views.all() {
        if (wanted.is_empty() || namespace == wanted)
            && let Some(activity) = node.keepers.activity(&view.uid)
        {
            found.asleep.insert(view.uid, activity.asleep);
        }
    }
    found
}

/// Returns the machine's processor time in microseconds, and its memory in use in bytes.
pub fn of_machine() -> (Option<u64>, Option<u64>) {
    let file = |path: &str| fs::read_to_string(path).unwrap_or_default();
    (busy_micros(&file("/proc/stat")), memory_in_use(&file("/proc/meminfo")))
}

fn read(node: &Node) -> rpc::NodeUsage {
    let (cpu_micros, memory_bytes) = of_machine();
    rpc::NodeUsage {
        node: node.config.name.clone(),
        at_ms: node.clock.now(),
        cpu_micros,
        memory_bytes,
        pods: pods(node),
        details: None,
    }
}

fn pods(node: &Node) -> Vec<rpc::PodUsage> {
    let mut pods = Vec::new();
    for ((namespace, name), view) in node.views.all() {
        let containers = view.containers.into_iter();
        let running = containers.filter(|container| container.alive && container.ran);
        let usage = running.map(|container| rpc::ContainerUsage {
            name: container.name,
            ..rpc::ContainerUsage::default()
        });
        let containers: Vec<_> = usage.collect();
        if !containers.is_empty() {
            pods.push(rpc::PodUsage {
                namespace,
                name,
                asleep: node.keepers.is_asleep(&view.uid),
                uid: view.uid,
                containers,
                details: None,
            });
        }
    }
    // Without root, pods have no cgroups.
    if !node.config.rootless {
        let meter = sampan_shim::CgroupMeter::detect();
        for pod in &mut pods {
            let of_pod = node.cgroup(&pod.uid);
            for container in &mut pod.containers {
                let usage = node.usage(&meter, &pod.uid, &format!("{of_pod}/{}", container.name));
                container.cpu_micros = usage.cpu_micros;
                container.memory_bytes = usage.memory;
            }
        }
    }
    pods
}

/// Returns the time that all processors were busy since the boot, from the text of `/proc/stat`.
fn busy_micros(stat: &str) -> Option<u64> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks = line.split_whitespace().map_while(|field| field.parse::<u64>().ok());
    match ticks.collect::<Vec<_>>().as_slice() {
        [user, nice, system, _idle, _waiting, interrupts, soft_interrupts, ..] => {
            Some((user + nice + system + interrupts + soft_interrupts) * TICK_MICROS)
        }
        _ => None,
    }
}

/// Returns the memory in use in bytes, from the text of `/proc/meminfo`.
fn memory_in_use(meminfo: &str) -> Option<u64> {
    let kibibytes = |name: &str| -> Option<u64> {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse().ok()
    };
    let used = kibibytes("MemTotal:")?.saturating_sub(kibibytes("MemAvailable:")?);
    Some(used.saturating_mul(1024))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_is_read_from_proc() {
        let stat = "cpu  100 20 30 9000 500 4 6 7 8 0\ncpu0 50 10 15 4500 250 2 3 3 4 0\n";
        assert_eq!(busy_micros(stat), Some(1_600_000));
        assert_eq!(busy_micros("cpu  1 2\n"), None);
        let meminfo = "MemTotal:        8000 kB\nMemFree:          100 kB\nMemAvailable:    5000 kB\n";
        assert_eq!(memory_in_use(meminfo), Some(3000 * 1024));
        assert_eq!(memory_in_use(""), None);
    }
}
