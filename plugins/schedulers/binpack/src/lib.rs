//! The policy `binpack`: places pods on the fullest node where they fit (Kubernetes' MostAllocated), so that whole
//! nodes stay empty.
use sampan_sdk::scheduler::{Description, Node, Pod, Scheduler, description, scores};

/// Prefers the node with the highest allocation.
#[derive(Default)]
pub struct Binpack;

impl Scheduler for Binpack {
    fn describe() -> Description {
        description("binpack", env!("CARGO_PKG_VERSION"), "Fills one node before the next.")
    }

    fn score(&self, pod: &Pod<'_>, node: &Node<'_>) -> i64 {
        let share = scores::used_share(pod, node) - scores::WHOLE * scores::untolerated_preferences(pod, node);
        // Without this, the SDK gives a tie to the node with the fewest pods, and pods without requests would spread.
        let (_, pods) = node.pod_places();
        share * scores::WHOLE + i64::from(pods)
    }
}

sampan_sdk::export_scheduler!(Binpack);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::{cluster, node, pod};

    #[test]
    fn one_node_is_filled_before_the_next() {
        let names = ["a", "b", "c"];
        for shape in [pod().milli_cpu(250), pod().milli_cpu(0).memory(0)] {
            let mut cluster = cluster::<Binpack>(names.map(|name| node(name).milli_cpu(1000).pods(4)));
            cluster.place_all(&shape, 9);
            assert_eq!(names.map(|name| cluster.pods_on(name)), [4, 4, 1]);
        }
    }
}
