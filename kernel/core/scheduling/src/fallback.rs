//! The built-in scheduler, for when no plugin is active: it checks the rules between a pod and a node, and takes the
//! least loaded node.
//!
//! The plugins' rules are implemented a second time on purpose, without `pod-model`: this must work when every plugin is
//! broken, so it shares none of their code. A test compares the two. Pods with other rules (pod affinity, spreading, host
//! ports, groups) wait for a plugin.
#[cfg(test)]
mod tests;

use crate::{
    mirror::{
        Mirror,
        nodes::{self, NodeEntry},
    },
    pod_spec::resources::Demand,
    symbols::Symbols,
};
use sampan_sandbox::scheduler::{
    Effect, Label, NodeId, NodeTerm, Operator, Placement, Pod, PodClass, PodGroup, Refusal, Requirement, Rule, Taint,
    Toleration, TurnedDown, Unplaced,
};
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
};

/// The message for a pod whose rules are not supported here.
pub const BEYOND: &str = "no scheduler plugin is active, and the built-in scheduler does not support pod affinity, topology \
    spread constraints, host ports and pod groups: the pod waits for a plugin. Remedy: see sampan get plugins.";

/// Places pods in their order, each on the node with the greatest free share of CPU and memory.
pub fn place(mirror: &Mirror, pods: &[Pod], groups: &[PodGroup]) -> Placement {
    let mut asked: HashMap<NodeId, Demand> = HashMap::new();
    let mut placement = Placement {
        nodes: Vec::with_capacity(pods.len()),
        unplaced: Vec::new(),
        refusals: Vec::new(),
    };

    let grouped = |at: u32| {
        groups
            .iter()
            .any(|group| (group.first..group.first + group.count).contains(&at))
    };
    for (at, pod) in pods.iter().enumerate() {
        let class = mirror.classes.get(pod.class()).map(|class| &class.wire);
        let all = mirror.nodes.count() as u32;
        let chosen = match class {
            Some(class) if !knows(class) || grouped(at as u32) => Err(turned_down(all, [(Rule::Affinity, all)])),
            Some(class) => choose(mirror, pod, class, &asked),
            None => Err(turned_down(all, [])),
        };

        match (chosen, class) {
            (Ok(node), Some(class)) => {
                let here = asked.entry(node).or_insert_with(|| requested(mirror, node));
                here.count(class, true);
                placement.nodes.push(node.0);
            }
            (Ok(_), None) => placement.nodes.push(0),
            (Err(refusal), _) => {
                placement.unplaced.push(Unplaced {
                    pod: at as u32,
                    refusal: placement.refusals.len() as u32,
                    nominated: 0,
                    victims: Vec::new(),
                });
                placement.refusals.push(refusal);
                placement.nodes.push(0);
            }
        }
    }
    placement
}

/// Returns whether a refusal only means that the pod's rules are not supported here.
pub fn is_beyond(refusal: &Refusal) -> bool {
    refusal.turned_down.iter().any(|one| one.rule == Rule::Affinity)
}

/// Returns whether all rules of a class are supported here.
pub fn knows(class: &PodClass) -> bool {
    let must_spread = |one: &sampan_sandbox::scheduler::SpreadConstraint| {
        one.when_unsatisfiable == sampan_sandbox::scheduler::Unsatisfiable::DoNotSchedule
    };
    class.affinity.is_empty()
        && class.anti_affinity.is_empty()
        && class.ports.is_empty()
        && !class.spread.iter().any(must_spread)
}

/// Returns whether the rules between a pod and a node allow the node now, beside the pods that are nominated for it.
pub fn fits(mirror: &Mirror, pod: &Pod, class: &PodClass, node: &NodeEntry) -> bool {
    let mut used = Cow::Borrowed(&node.requested);
    let others = mirror.pods.nominated_for(&node.name).filter(|id| *id != pod.id());
    for other in others.filter_map(|id| mirror.classes.get(mirror.pods.get(id)?.class)) {
        used.to_mut().count(&other.wire, true);
    }
    against(pod, class, node, &used, &mirror.symbols).is_empty()
}

fn requested(mirror: &Mirror, node: NodeId) -> Demand {
    mirror
        .nodes
        .get(node)
        .map(|entry| entry.requested.clone())
        .unwrap_or_default()
}

fn choose(mirror: &Mirror, pod: &Pod, class: &PodClass, asked: &HashMap<NodeId, Demand>) -> Result<NodeId, Refusal> {
    let mut counts: BTreeMap<Rule, u32> = BTreeMap::new();
    let mut best: Option<(u64, NodeId)> = None;
    for entry in mirror.nodes.all() {
        let used = asked.get(&entry.wire.id()).unwrap_or(&entry.requested);
        let against = against(pod, class, entry, used, &mirror.symbols);
        if against.is_empty() {
            let score = score(class, entry, used);
            // The first of equal nodes: their order is fixed, so the choice is reproducible.
            if best.is_none_or(|(found, _)| score > found) {
                best = Some((score, entry.wire.id()));
            }
        }
        for rule in against {
            *counts.entry(rule).or_default() += 1;
        }
    }
    best.map(|(_, node)| node)
        .ok_or_else(|| turned_down(mirror.nodes.count() as u32, counts))
}

fn score(class: &PodClass, entry: &NodeEntry, used: &Demand) -> u64 {
    let free = |used: u64, asked: u64, all: u64| {
        let after = all.saturating_sub(used.saturating_add(asked));
        u64::try_from(u128::from(after) * 1000 / u128::from(all.max(1))).unwrap_or_default()
    };
    let all = entry.wire.allocatable;
    free(used.milli_cpu, class.requests.milli_cpu, all.milli_cpu) + free(used.memory, class.requests.memory, all.memory)
}

fn turned_down(nodes: u32, counts: impl IntoIterator<Item = (Rule, u32)>) -> Refusal {
    let one = |(rule, nodes)| TurnedDown { rule, nodes };
    Refusal {
        nodes,
        turned_down: counts.into_iter().map(one).collect(),
        for_its_group: false,
    }
}

/// Returns the rules that exclude a node: the first one that fails, or all resources that are insufficient.
fn against(pod: &Pod, class: &PodClass, entry: &NodeEntry, used: &Demand, symbols: &Symbols) -> Vec<Rule> {
    let node = &entry.wire;
    if pod.pinned() != NodeId::NONE && pod.pinned() != node.id() {
        return vec![Rule::NodeName];
    }
    if let Some(rule) = untolerated_rule(class, entry, symbols) {
        return vec![rule];
    }
    if !node.ready
        && let Some(taint) = implied(class, nodes::NOT_READY, symbols)
    {
        return vec![Rule::Taint(taint)];
    }
    let selected = class.node_selector.iter().all(|wanted| entry.labels.contains(wanted));
    let terms = class.required_nodes.as_ref();
    let wanted = terms.is_none_or(|terms| terms.iter().any(|term| holds(term, entry, symbols)));
    if !selected || !wanted {
        return vec![Rule::NodeAffinity];
    }
    short(class, entry, used)
}

/// Returns the cordon or the taint of a node that a class does not tolerate.
pub fn untolerated_rule(class: &PodClass, entry: &NodeEntry, symbols: &Symbols) -> Option<Rule> {
    let node = &entry.wire;
    if node.unschedulable && implied(class, nodes::CORDON, symbols).is_some() {
        return Some(Rule::Unschedulable);
    }
    let bars = |taint: &&Taint| taint.effect != Effect::PreferNoSchedule && !is_tolerated(class, taint);
    let taint = node.taints.iter().find(bars)?;
    Some(Rule::Taint(Label {
        key: taint.key,
        value: taint.value,
    }))
}

/// Returns a taint that the contract implies, unless the class tolerates it.
fn implied(class: &PodClass, key: &str, symbols: &Symbols) -> Option<Label> {
    let taint = Taint {
        key: symbols.find(key)?,
        value: 0,
        effect: Effect::NoSchedule,
    };
    let Taint { key, value, .. } = taint;
    (!is_tolerated(class, &taint)).then_some(Label { key, value })
}

fn is_tolerated(class: &PodClass, taint: &Taint) -> bool {
    class.tolerations.iter().any(|toleration| tolerates(toleration, taint))
}

/// Returns the resources that a node has too little of for a pod of a class.
pub fn short(class: &PodClass, entry: &NodeEntry, used: &Demand) -> Vec<Rule> {
    let node = &entry.wire;
    let asks = class.requests;
    let mut rules = Vec::new();
    let mut check = |rule: Rule, asked: u64, all: u64, used: u64| {
        if asked > 0 && asked > all.saturating_sub(used) {
            rules.push(rule);
        }
    };

    let has = node.allocatable;
    check(Rule::Pods, 1, node.pods.into(), used.pods.into());
    check(Rule::Cpu, asks.milli_cpu, has.milli_cpu, used.milli_cpu);
    check(Rule::Memory, asks.memory, has.memory, used.memory);
    check(
        Rule::EphemeralStorage,
        asks.ephemeral_storage,
        has.ephemeral_storage,
        used.ephemeral_storage,
    );

    for one in &class.extended {
        let all = node
            .extended
            .iter()
            .find(|has| has.name == one.name)
            .map_or(0, |has| has.amount);
        let used = used.extended.get(&one.name).copied().unwrap_or_default();
        check(Rule::Extended(one.name), one.amount, all, used);
    }
    rules
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    toleration.key.is_none_or(|key| key == taint.key)
        && toleration.value.is_none_or(|value| value == taint.value)
        && toleration.effect.is_none_or(|effect| effect == taint.effect)
}

/// Returns whether a node meets all requirements of a term. A term without requirements matches no node.
fn holds(term: &NodeTerm, entry: &NodeEntry, symbols: &Symbols) -> bool {
    let label = |one: &Requirement| {
        let labels = &entry.labels;
        labels
            .iter()
            .find(|label| label.key == one.key)
            .map(|label| label.value)
    };
    let name = Some(entry.wire.name);
    (!term.expressions.is_empty() || !term.fields.is_empty())
        && term.expressions.iter().all(|one| meets(one, label(one), symbols))
        && term.fields.iter().all(|one| meets(one, name, symbols))
}

fn meets(one: &Requirement, value: Option<u32>, symbols: &Symbols) -> bool {
    let number = |symbol: u32| symbols.text(symbol).parse::<i64>().ok();
    let compare = |holds: fn(&i64, &i64) -> bool| {
        let wanted = one.values.first().and_then(|wanted| number(*wanted));
        let value = value.and_then(number);
        matches!((value, wanted), (Some(value), Some(wanted)) if one.values.len() == 1 && holds(&value, &wanted))
    };
    match one.operator {
        Operator::IsIn => value.is_some_and(|value| one.values.contains(&value)),
        Operator::NotIn => value.is_none_or(|value| !one.values.contains(&value)),
        Operator::Exists => value.is_some(),
        Operator::DoesNotExist => value.is_none(),
        Operator::Greater => compare(i64::gt),
        Operator::Less => compare(i64::lt),
    }
}
