//! The policy `spread`: places pods on the node with the most free resources (Kubernetes' LeastAllocated), which
//! distributes load and limits the effect of a node failure.
use sampan_sdk::scheduler::{Description, Node, Pod, Scheduler, description, scores};

/// Prefers the node with the lowest allocation.
#[derive(Default)]
pub struct Spread;

impl Scheduler for Spread {
    fn describe() -> Description {
        description("spread", env!("CARGO_PKG_VERSION"), "Prefers the emptiest node.")
    }

    fn score(&self, pod: &Pod<'_>, node: &Node<'_>) -> i64 {
        scores::WHOLE - scores::used_share(pod, node) - scores::WHOLE * scores::untolerated_preferences(pod, node)
    }
}

sampan_sdk::export_scheduler!(Spread);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::{cluster, node, pod};

    #[test]
    fn pods_spread_evenly() {
        let names = ["a", "b", "c", "d", "e"];
        let mut cluster = cluster::<Spread>(names.map(node));
        cluster.place_all(&pod().milli_cpu(100), 25);
        assert_eq!(names.map(|name| cluster.pods_on(name)), [5; 5]);
    }

    #[test]
    fn preferences_against_a_node_are_heeded_while_there_is_another() {
        let tainted = node("old").taint("old", "", "PreferNoSchedule");
        let mut cluster = cluster::<Spread>([tainted, node("small").milli_cpu(200)]);
        let placed = cluster.place_all(&pod().milli_cpu(100), 3);
        assert_eq!(placed, ["small", "small", "old"].map(|name| Ok(name.to_owned())));
    }
}
