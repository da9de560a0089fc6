//! Reads the processor time and the memory that the node and its pods use.
mod details;

use crate::node::Node;
use sampan_api::{ApiError, rpc};
use sampan_kubelet_api::machine;
use std::sync::Arc;

/// Takes a sample of the counters of this node and its pods.
///
/// # Errors
/// If the agent is shutting down.
pub async fn sample(node: Arc<Node>, with_details: bool) -> Result<rpc::UsageResponse, ApiError> {
    // The kernel may take milliseconds for the memory of a busy cgroup.
    let sampled = sampan_tasks::spawn_blocking(move || {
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

fn read(node: &Node) -> rpc::NodeUsage {
    let (cpu_micros, memory_bytes) = machine::usage();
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
