//! Evaluates every node without an index, for explanations and for cases that the index does not support. Both must
//! have the same results.
use crate::{
    Cluster,
    config::Weights,
    counts::{NODE_KEY, NOWHERE},
    hashing::Map,
    mirror::Node,
    rules::{Rules, Soft},
    score::{Scores, between, downwards, images, ln, spread_norm, upwards},
    single_node,
};
use sampan_sdk::scheduler::types::{Rule, Scorer};

/// In the order of [`ScoredNode::raw`].
pub const SCORERS: [Scorer; 7] = [
    Scorer::Resources,
    Scorer::Balance,
    Scorer::Images,
    Scorer::NodeAffinity,
    Scorer::Taints,
    Scorer::Affinity,
    Scorer::Spread,
];

/// Returns the weights of the config, in the order of [`SCORERS`].
pub fn weights(weights: &Weights) -> [i64; 7] {
    [
        weights.node_resources_fit,
        weights.node_resources_balanced_allocation,
        weights.image_locality,
        weights.node_affinity,
        weights.taint_toleration,
        weights.inter_pod_affinity,
        weights.pod_topology_spread,
    ]
}

/// A feasible node and its scores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScoredNode {
    pub node: u32,
    pub pods: u32,
    pub raw: [i64; 7],
    pub normalized: [i64; 7],
    pub total: i64,
}

/// The results for all nodes.
#[derive(Debug, Default)]
pub struct FullScan {
    pub scored: Vec<ScoredNode>,
    pub refused: Vec<(u32, Vec<Rule>)>,
}

impl FullScan {
    /// Returns the best node: the one with the highest total, then the fewest pods, then the lowest number.
    pub fn best(&self) -> Option<u32> {
        let order = |scored: &&ScoredNode| (-scored.total, scored.pods, scored.node);
        Some(self.scored.iter().min_by_key(order)?.node)
    }
}

/// Evaluates every node, or only the one that the pod is pinned to.
pub fn scan(cluster: &Cluster, scores: &Scores, weights: &[i64; 7], rules: &Rules, pinned: u32) -> FullScan {
    let mut scan = FullScan::default();
    let mut willing: Vec<&Node> = Vec::new();
    for node in cluster.mirror.nodes() {
        let against = if pinned != 0 && node.id != pinned {
            vec![Rule::NodeName]
        } else {
            single_node::against(cluster, rules, node)
        };
        if against.is_empty() {
            willing.push(node)
        } else {
            scan.refused.push((node.id, against))
        }
    }

    let spread = spread_scores(cluster, rules, &willing);
    for (node, spread) in willing.iter().zip(&spread) {
        let names = &cluster.mirror.names;
        let raw = [
            scores.fit(&rules.demand, &node.room, names),
            scores.balance(&rules.demand, &node.room, names),
            images(&cluster.mirror, &rules.images, node),
            rules.preferred_weight(node, names),
            rules.soft_taints(node),
            pod_affinity(cluster, rules, node),
            spread.unwrap_or(0),
        ];
        scan.scored.push(ScoredNode {
            node: node.id,
            pods: node.room.pods,
            raw,
            normalized: raw,
            total: 0,
        });
    }

    normalize(&mut scan.scored, &spread, weights, !rules.soft.is_empty());
    scan
}

fn normalize(scored: &mut [ScoredNode], spread: &[Option<i64>], weights: &[i64; 7], spreads: bool) {
    let highest = |scorer: usize| scored.iter().map(|scored| scored.raw[scorer]).max().unwrap_or(0);
    let preferred_weight = highest(3);
    let soft_taints = highest(4);
    let pod_affinity = highest(5);
    let least_pod_affinity = scored.iter().map(|scored| scored.raw[5]).min().unwrap_or(0);
    let lowest = spread.iter().flatten().min();
    let most = spread.iter().flatten().max();
    for (scored, spread) in scored.iter_mut().zip(spread) {
        let normalized = &mut scored.normalized;
        normalized[3] = upwards(normalized[3], preferred_weight);
        normalized[4] = downwards(normalized[4], soft_taints);
        normalized[5] = between(normalized[5], least_pod_affinity, pod_affinity);
        normalized[6] = match (spread, lowest, most) {
            (Some(raw), Some(lowest), Some(most)) if spreads => spread_norm(*raw, *lowest, *most),
            _ => 0,
        };
        scored.total = normalized
            .iter()
            .zip(weights)
            .map(|(score, weight)| score * weight)
            .sum();
    }
}

/// Returns the raw inter-pod affinity score of a node.
fn pod_affinity(cluster: &Cluster, rules: &Rules, node: &Node) -> i64 {
    let counts = &cluster.counts;
    let pull = rules
        .pulls
        .iter()
        .map(|pull| match counts.topology.part(pull.near.key, node.id) {
            NOWHERE => 0,
            part => i64::from(pull.weight) * i64::from(counts.get(pull.near.counter).at(part)),
        });
    pull.sum()
}

/// Returns the raw spreading score of each node; `None` if it lacks a required label.
fn spread_scores(cluster: &Cluster, rules: &Rules, nodes: &[&Node]) -> Vec<Option<i64>> {
    let counts = &cluster.counts;
    let part = |soft: &Soft, node: &Node| counts.topology.part(soft.key, node.id);
    let counted = |node: &Node| !rules.all_labels || rules.soft.iter().all(|soft| part(soft, node) != NOWHERE);
    let counting: Vec<bool> = nodes.iter().map(|node| counted(node)).collect();
    let size = |soft: &Soft| {
        let nodes = nodes.iter().zip(&counting).filter(|(_, counts)| **counts);
        if soft.by_host {
            return nodes.count();
        }
        let parts: Map<u32, ()> = nodes.map(|(node, _)| (part(soft, node), ())).collect();
        parts.len()
    };
    let weights: Vec<f64> = rules.soft.iter().map(|soft| ln(size(soft) + 2)).collect();
    let score = |node: &Node| {
        let mut sum = 0.0;
        for (soft, weight) in rules.soft.iter().zip(&weights) {
            let part = part(soft, node);
            if part != NOWHERE {
                let counter = counts.get(soft.counter);
                let domain = if counter.spec.key == NODE_KEY { node.id } else { part };
                sum += f64::from(counter.at(domain)) * weight + f64::from(soft.max_skew - 1);
            }
        }
        sum.round() as i64
    };
    let all = nodes.iter().zip(counting);
    all.map(|(node, counting)| counting.then(|| score(node))).collect()
}
