//! Finds the victims on a node: removes all pods of lower priority, then adds back as many as fit, those with the
//! highest priority first.
use crate::{
    Cluster,
    hashing::Map,
    mirror::Node,
    rules::Rules,
    single_node::{Altered, expect_awaited},
};
use sampan_sdk::scheduler::{cluster::covers, types::Rule};
use std::cmp::Reverse;

/// The cost of preemption on a node; the lowest is the best. Compares the number of violated budgets, the highest
/// priority among the victims, the sum of their priorities, their number, and the start time of those with the highest
/// priority (the latest is the best).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cost {
    violations: u32,
    highest: i64,
    sum: i64,
    count: u32,
    start: Reverse<u32>,
}

/// The node with its nominated pods and without them. The pod must fit in both cases.
struct Cases<'a> {
    rules: &'a Rules,
    alone: bool,
    plain: Altered<'a>,
    awaited: Option<Altered<'a>>,
}

impl Cases<'_> {
    fn fits(&self) -> bool {
        let fits = |altered: &Altered<'_>| {
            altered.has_room(self.rules) && (self.alone || altered.pods_against(self.rules).is_none())
        };
        self.awaited.as_ref().is_none_or(fits) && fits(&self.plain)
    }

    fn without(&mut self, pod: u32) {
        self.plain.without(pod);
        if let Some(awaited) = &mut self.awaited {
            awaited.without(pod);
        }
    }

    fn with_again(&mut self, pod: u32) {
        self.plain.with_again(pod);
        if let Some(awaited) = &mut self.awaited {
            awaited.with_again(pod);
        }
    }
}

/// Returns the victims on a node by descending priority, and their cost. Returns `None` if preemption does not help.
///
/// Pods that are ending anyway cost nothing and are not listed.
pub fn victims(cluster: &Cluster, rules: &Rules, node: &Node) -> Option<(Cost, Vec<u32>)> {
    let mirror = &cluster.mirror;
    let lower = |pod: &&u32| mirror.priority_of(**pod) < rules.priority;
    let mut potential: Vec<u32> = node.pods.iter().filter(lower).copied().collect();
    if potential.is_empty() || !could_help(cluster, rules, node) {
        return None;
    }

    let plain = Altered::new(cluster, node);
    let mut with_awaited = plain.clone();
    let mut cases = Cases {
        rules,
        alone: rules.are_alone(),
        awaited: expect_awaited(&mut with_awaited, rules.priority).then_some(with_awaited),
        plain,
    };
    potential.iter().for_each(|pod| cases.without(*pod));
    if !cases.fits() {
        return None;
    }

    potential.retain(|pod| mirror.pod(*pod).is_some_and(|placed| !placed.ending));
    let start = |pod: u32| mirror.pod(pod).map_or(0, |placed| placed.start);
    potential.sort_unstable_by_key(|pod| (Reverse(mirror.priority_of(*pod)), start(*pod), *pod));

    let (violating, harmless) = split_by_budgets(cluster, &potential);
    let mut violations = 0;
    let mut chosen = Vec::new();
    for (pod, violates) in violating
        .iter()
        .map(|pod| (*pod, true))
        .chain(harmless.iter().map(|pod| (*pod, false)))
    {
        cases.with_again(pod);
        if !cases.fits() {
            cases.without(pod);
            chosen.push(pod);
            violations += u32::from(violates);
        }
    }

    chosen.sort_unstable_by_key(|pod| (Reverse(mirror.priority_of(*pod)), start(*pod), *pod));
    let highest = chosen.first().map(|pod| mirror.priority_of(*pod));
    let most_important = chosen.iter().filter(|pod| Some(mirror.priority_of(**pod)) == highest);
    let cost = Cost {
        violations,
        highest: highest.map_or(i64::MIN, i64::from),
        // Kubernetes shifts priorities above 0, so that a further victim never lowers the sum.
        sum: chosen
            .iter()
            .map(|pod| i64::from(mirror.priority_of(*pod)) + (1 << 31))
            .sum(),
        count: chosen.len() as u32,
        start: Reverse(most_important.map(|pod| start(*pod)).min().unwrap_or(u32::MAX)),
    };
    Some((cost, chosen))
}

/// Returns whether removing pods could make the node feasible.
fn could_help(cluster: &Cluster, rules: &Rules, node: &Node) -> bool {
    if rules.against(node, &cluster.mirror.names).is_some() || !node.room.could_ever_fit(&rules.demand) {
        return false;
    }
    let altered = Altered::new(cluster, node);
    let hopeless = |rule| matches!(rule, Rule::SpreadLabel | Rule::Affinity);
    rules.are_alone() || !altered.has_room(rules) || !altered.pods_against(rules).is_some_and(hopeless)
}

/// Splits pods into those whose eviction violates a budget, and the others. Budgets are used up in the given order.
fn split_by_budgets(cluster: &Cluster, pods: &[u32]) -> (Vec<u32>, Vec<u32>) {
    let mirror = &cluster.mirror;
    let mut left: Map<u32, i32> = Map::default();
    pods.iter().partition(|pod| {
        let mut violates = false;
        let class = mirror.class_of(**pod).filter(|class| !class.labels.is_empty());
        let budgets = class
            .into_iter()
            .flat_map(|class| mirror.budgets_in(class.said.namespace));
        for budget in budgets {
            let counts = |class| covers(budget, class, &mirror.names) && budget.disrupted.binary_search(pod).is_err();
            if class.is_some_and(counts) {
                let allowed = left.entry(budget.id).or_insert(budget.allowed);
                *allowed = allowed.saturating_sub(1);
                violates |= *allowed < 0;
            }
        }
        violates
    })
}
