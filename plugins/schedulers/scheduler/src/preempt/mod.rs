//! Chooses the pods that are preempted for one of higher priority, by the same criteria as Kubernetes.
mod ranking;
mod victims;

pub use ranking::Ranking;
pub use victims::{Cost, victims};

use crate::{Cluster, rules::Rules};

/// The cost of searching victims on a node, relative to an evaluation of the node.
const PREEMPTION_COST: usize = 6;

/// Returns the node where preemption costs least, and its victims by descending priority. Adds the amount of work to
/// `work`.
pub fn cheapest(
    cluster: &Cluster,
    rules: &Rules,
    ranking: &mut Option<Ranking>,
    work: &mut usize,
) -> Option<(u32, Vec<u32>)> {
    if rules.are_alone() {
        let ranking = ranking.get_or_insert_with(Ranking::default);
        *work += PREEMPTION_COST * ranking.catch_up(cluster, rules);
        let node = ranking.best()?;
        let (_, victims) = victims(cluster, rules, cluster.mirror.node(node)?)?;
        return Some((node, victims));
    }
    *work += PREEMPTION_COST * cluster.mirror.node_count();
    let all = cluster.mirror.nodes().filter_map(|node| {
        let (cost, victims) = victims(cluster, rules, node)?;
        Some((cost, node.id, victims))
    });
    let cheapest = all.min_by(|one, other| (one.0, one.1).cmp(&(other.0, other.1)));
    cheapest.map(|(_, node, victims)| (node, victims))
}
