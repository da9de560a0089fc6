//! The plugin `policy-name`.
use sampan_sdk::scheduler::{Description, Node, Pod, Rule, Scheduler, description, filters, scores};

/// Places the pods of an owner on different nodes, and prefers the least used nodes.
#[derive(Default)]
pub struct PolicyName;

impl Scheduler for PolicyName {
    fn describe() -> Description {
        let summary = "One pod of an owner per node, least used nodes first.";
        description("policy-name", env!("CARGO_PKG_VERSION"), summary)
    }

    /// Checks whether the pod can run on the node. `filters` has Kubernetes' rules. Users see the returned rule as the
    /// reason.
    fn filter(&self, pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
        filters::kubernetes(pod, node)?;
        filters::no_pod_matches(node, Rule::AntiAffinity, |there| there.shares_owner_with(pod))
    }

    /// The node with the highest score wins; among equals, the one with the fewest pods.
    fn score(&self, pod: &Pod<'_>, node: &Node<'_>) -> i64 {
        scores::WHOLE - scores::used_share(pod, node)
    }
}

sampan_sdk::export_scheduler!(PolicyName);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::{cluster, node, pod};

    #[test]
    fn the_least_used_node_comes_first() {
        let mut cluster = cluster::<PolicyName>([node("small").milli_cpu(1000), node("large").milli_cpu(8000)]);
        assert_eq!(cluster.place(&pod().milli_cpu(500)), Ok("large".to_owned()));
    }

    #[test]
    fn pods_of_one_owner_are_kept_apart() {
        let mut cluster = cluster::<PolicyName>([node("a"), node("b")]);
        let web = pod().owner("web");
        assert_eq!(cluster.place(&web), Ok("a".to_owned()));
        assert_eq!(cluster.place(&web), Ok("b".to_owned()));
        assert_eq!(cluster.place(&web), Err("0/2 nodes are available: 2 anti-affinity".to_owned()));
    }
}
