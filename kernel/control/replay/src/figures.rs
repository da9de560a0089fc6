//! Figures of a placement: utilisation of nodes, fragmentation of free resources, and spread of pods.
use super::cluster::Cluster;
use std::collections::BTreeMap;

/// Figures of a placement. Only nodes that accept pods count: ready, neither cordoned nor tainted. Shares are in
/// percent.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Figures {
    pub nodes: u32,
    /// Nodes with at least one pod.
    pub used_nodes: u32,
    /// The share of a node's CPU and memory that its pods request: mean and deviation over the nodes.
    pub cpu: Spread,
    pub memory: Spread,
    /// The share of the free CPU and memory that is on nodes without room for a large pod ([`LargePod`]).
    pub cpu_fragmented: f64,
    pub memory_fragmented: f64,
    /// Number of pods on a node, and in a zone.
    pub pods_on_node: Spread,
    pub pods_in_zone: Spread,
    pub zones: u32,
}

/// A mean and the standard deviation from it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Spread {
    pub mean: f64,
    pub deviation: f64,
}

/// The requests of a large pod: nine in ten pods request no more CPU, and nine in ten no more memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LargePod {
    pub milli_cpu: u64,
    pub memory: u64,
}

impl LargePod {
    /// Calculates it from the requests of all pods.
    pub fn of(asked: impl Iterator<Item = (u64, u64)>) -> Self {
        let (cpu, memory) = asked.unzip();
        LargePod {
            milli_cpu: percentile_90(cpu),
            memory: percentile_90(memory),
        }
    }
}

/// Returns the 90th percentile.
fn percentile_90(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    let place = (values.len() * 9).div_ceil(10).saturating_sub(1);
    values.get(place).copied().unwrap_or_default()
}

impl Spread {
    fn of(values: &[f64]) -> Self {
        let count = values.len().max(1) as f64;
        let mean = values.iter().sum::<f64>() / count;
        let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
        Spread {
            mean,
            deviation: (squares / count).sqrt(),
        }
    }
}

impl Figures {
    /// Calculates the figures of a cluster.
    pub fn of(world: &Cluster, large: LargePod) -> Self {
        let mut cpu = Vec::new();
        let mut memory = Vec::new();
        let mut pods = Vec::new();
        let mut zones: BTreeMap<&str, f64> = BTreeMap::new();
        // All free resources, and those on nodes without room for a large pod.
        let mut free = (0, 0);
        let mut lost = (0, 0);

        for node in world.nodes().filter(|node| Cluster::takes_pods(node)) {
            let asked = world.asked_of(node.id);
            let all = node.allocatable;
            cpu.push(percent(asked.milli_cpu, all.milli_cpu));
            memory.push(percent(asked.memory, all.memory));
            pods.push(f64::from(asked.pods));
            if let Some(zone) = world.zone(node) {
                *zones.entry(zone).or_default() += f64::from(asked.pods);
            }

            let left = (
                all.milli_cpu.saturating_sub(asked.milli_cpu),
                all.memory.saturating_sub(asked.memory),
            );
            let fits = left.0 >= large.milli_cpu && left.1 >= large.memory && asked.pods < node.pods;
            free = (sum(free.0, left.0), sum(free.1, left.1));
            if !fits {
                lost = (sum(lost.0, left.0), sum(lost.1, left.1));
            }
        }

        let in_zones: Vec<f64> = zones.values().copied().collect();
        Figures {
            nodes: pods.len() as u32,
            used_nodes: pods.iter().filter(|pods| **pods > 0.0).count() as u32,
            cpu: Spread::of(&cpu),
            memory: Spread::of(&memory),
            cpu_fragmented: percent(lost.0, free.0),
            memory_fragmented: percent(lost.1, free.1),
            pods_on_node: Spread::of(&pods),
            pods_in_zone: Spread::of(&in_zones),
            zones: in_zones.len() as u32,
        }
    }
}

fn sum(one: u64, other: u64) -> u64 {
    one.saturating_add(other)
}

fn percent(part: u64, whole: u64) -> f64 {
    match whole {
        0 => 0.0,
        whole => part as f64 * 100.0 / whole as f64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_pod_is_one_that_nine_in_ten_do_not_exceed() {
        let pods = (1..=20).map(|n| (n * 100, 1 << n));
        let large = LargePod {
            milli_cpu: 1800,
            memory: 1 << 18,
        };
        assert_eq!(LargePod::of(pods), large);
        assert_eq!(
            LargePod::of([(7, 9)].into_iter()),
            LargePod {
                milli_cpu: 7,
                memory: 9
            }
        );
        assert_eq!(LargePod::of([].into_iter()), LargePod::default());
    }

    #[test]
    fn a_spread_is_mean_and_deviation() {
        let spread = Spread::of(&[2.0, 4.0, 4.0, 4.0, 5.0, 5.0, 7.0, 9.0]);
        assert_eq!((spread.mean, spread.deviation), (5.0, 2.0));
        assert_eq!(Spread::of(&[]), Spread::default());
    }
}
