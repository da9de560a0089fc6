//! Load of nodes and containers: the difference between two samples of their counters.
use super::details::Details;
use anyhow::Result;
use sampan_api::{
    quantity, rpc,
    views::{Map, NodeMetrics, PodMetrics},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal::warn_of;
use sampan_session::Session;
use serde_json::Value;
use std::{collections::HashMap, time::Duration};

/// Time between the two samples.
const INTERVAL: Duration = Duration::from_secs(1);

/// Processor time and memory in use. None: unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Thousandths of a processor.
    pub millicores: Option<u64>,
    /// Bytes.
    pub memory: Option<u64>,
}

#[derive(Debug, PartialEq)]
pub struct NodeLoad {
    pub name: String,
    pub load: Load,
    pub details: Details,
    pub pods: Vec<PodLoad>,
}

#[derive(Debug, PartialEq)]
pub struct PodLoad {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub is_asleep: bool,
    pub containers: Vec<(String, Load)>,
    pub details: Details,
}

impl Load {
    /// Reads the `usage` of a NodeMetrics, or of a container of a PodMetrics.
    fn of_usage(usage: Map<'_, &Value>) -> Self {
        let amount = |resource| usage.get(resource).and_then(Value::as_str).unwrap_or_default();
        Load {
            millicores: quantity::millis(amount("cpu")).ok().map(i64::unsigned_abs),
            memory: quantity::units(amount("memory")).ok().map(i64::unsigned_abs),
        }
    }
}

impl NodeLoad {
    pub fn of_metrics(metrics: &Doc) -> Self {
        NodeLoad {
            name: metrics.name().to_owned(),
            load: Load::of_usage(NodeMetrics::new(&metrics.value).usage()),
            details: Details::default(),
            pods: Vec::new(),
        }
    }
}

impl PodLoad {
    pub fn of_metrics(metrics: &Doc) -> Self {
        let containers = PodMetrics::new(&metrics.value).containers().iter();
        PodLoad {
            namespace: metrics.namespace().to_owned(),
            name: metrics.name().to_owned(),
            uid: String::new(),
            is_asleep: false,
            containers: containers
                .map(|one| (one.name().to_owned(), Load::of_usage(one.usage())))
                .collect(),
            details: Details::default(),
        }
    }

    /// Returns the load of all containers together.
    pub fn total(&self) -> Load {
        let sum = |of: fn(&Load) -> Option<u64>| self.containers.iter().map(|(_, load)| of(load)).sum();
        Load {
            millicores: sum(|load| load.millicores),
            memory: sum(|load| load.memory),
        }
    }
}

/// Measures the load of a node and its pods, or of all nodes if the name is empty. Warns about nodes that do not
/// answer.
///
/// # Errors
/// If no server answers, or the named node does not.
pub async fn measure(node: &str, details: bool, session: &Session) -> Result<Vec<NodeLoad>> {
    let request = rpc::UsageRequest {
        node: node.to_owned(),
        details,
    };
    let first = session.once(session.runtime().usage(request.clone())).await?;
    tokio::time::sleep(INTERVAL).await;
    let second = session.once(session.runtime().usage(request)).await?;
    warn_of(&second.problems);
    Ok(loads(&first, &second))
}

fn loads(first: &rpc::UsageResponse, second: &rpc::UsageResponse) -> Vec<NodeLoad> {
    let first: HashMap<_, _> = first.nodes.iter().map(|node| (node.node.as_str(), node)).collect();
    let load = |node: &rpc::NodeUsage| {
        let before = first.get(node.node.as_str()).copied();
        let elapsed = before.map_or(0, |before| node.at_ms.saturating_sub(before.at_ms));
        let earlier = before.into_iter().flat_map(|node| &node.pods);
        let earlier: HashMap<_, _> = earlier.map(|pod| (pod.uid.as_str(), pod)).collect();
        let pod = |pod: &rpc::PodUsage| {
            let before = earlier.get(pod.uid.as_str()).copied();
            PodLoad {
                namespace: pod.namespace.clone(),
                name: pod.name.clone(),
                uid: pod.uid.clone(),
                is_asleep: pod.asleep,
                containers: containers(before, pod, elapsed),
                details: Details::new(before.and_then(|before| before.details), pod.details, elapsed),
            }
        };
        NodeLoad {
            name: node.node.clone(),
            load: Load {
                millicores: millicores(before.and_then(|before| before.cpu_micros), node.cpu_micros, elapsed),
                memory: node.memory_bytes,
            },
            details: Details::new(before.and_then(|before| before.details), node.details, elapsed),
            pods: node.pods.iter().map(pod).collect(),
        }
    };
    second.nodes.iter().map(load).collect()
}

fn containers(before: Option<&rpc::PodUsage>, pod: &rpc::PodUsage, elapsed: u64) -> Vec<(String, Load)> {
    let load = |container: &rpc::ContainerUsage| {
        let mut earlier = before.into_iter().flat_map(|pod| &pod.containers);
        let earlier = earlier.find(|before| before.name == container.name);
        // A container that the first sample lacks has started since, so its counter began at 0.
        let cpu = earlier.map_or(Some(0), |before| before.cpu_micros);
        let load = Load {
            millicores: millicores(cpu, container.cpu_micros, elapsed),
            memory: container.memory_bytes,
        };
        (container.name.clone(), load)
    };
    pod.containers.iter().map(load).collect()
}

/// Returns thousandths of a processor, rounded up as in Kubernetes. `elapsed` is in milliseconds; 0 is unknown.
fn millicores(before: Option<u64>, now: Option<u64>, elapsed: u64) -> Option<u64> {
    // The counter of a container that was restarted has begun again.
    let used = now?.saturating_sub(before?);
    (elapsed > 0).then(|| used.div_ceil(elapsed))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_ms: u64, cpu: u64, containers: &[(&str, Option<u64>)]) -> rpc::UsageResponse {
        let container = |(name, cpu): &(&str, Option<u64>)| rpc::ContainerUsage {
            name: (*name).to_owned(),
            cpu_micros: *cpu,
            memory_bytes: Some(1 << 20),
        };
        let pod = rpc::PodUsage {
            name: "web".into(),
            uid: "1".into(),
            containers: containers.iter().map(container).collect(),
            ..rpc::PodUsage::default()
        };
        let node = rpc::NodeUsage {
            node: "n1".into(),
            at_ms,
            cpu_micros: Some(cpu),
            memory_bytes: Some(1 << 30),
            pods: vec![pod],
            details: None,
        };
        rpc::UsageResponse {
            nodes: vec![node],
            ..rpc::UsageResponse::default()
        }
    }

    #[test]
    fn load_is_the_difference_of_two_samples() {
        let first = sample(
            1000,
            5_000_000,
            &[("a", Some(100_000)), ("b", Some(900_000)), ("d", None)],
        );
        let second = sample(
            3000,
            8_000_000,
            &[("a", Some(600_001)), ("b", Some(5)), ("c", Some(200_000)), ("d", None)],
        );
        let found = loads(&first, &second);
        assert_eq!(found[0].load.millicores, Some(1500));
        let containers = &found[0].pods[0].containers;
        let millicores: Vec<_> = containers.iter().map(|(_, load)| load.millicores).collect();
        // `b` was restarted, `c` is new.
        assert_eq!(millicores, [Some(251), Some(0), Some(100), None]);
        let total = found[0].pods[0].total();
        assert_eq!((total.millicores, total.memory), (None, Some(4 << 20)));
    }

    #[test]
    fn a_node_that_did_not_answer_first_has_no_load_yet() {
        let found = loads(&rpc::UsageResponse::default(), &sample(1000, 5, &[("a", Some(5))]));
        assert_eq!((found[0].load.millicores, found[0].load.memory), (None, Some(1 << 30)));
        assert_eq!(found[0].pods[0].containers[0].1.millicores, None);
    }
}
