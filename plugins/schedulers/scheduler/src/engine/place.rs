//! Places pods one after the other, and counts each on its node immediately.
use super::Engine;
use crate::{
    Cluster,
    counts::Counts,
    full_scan::{FullScan, scan},
    preempt::cheapest,
    single_node,
};
use sampan_sdk::scheduler::{
    batch::{self, Refused, SchedulePod, ScheduleResult, refusal},
    cluster::covers,
    types::{Nomination, Placement, Pod, PodGroup, Refusal, Rule},
};

/// The number of evaluations (mostly of nodes, at some tenths of a microsecond each) per call after which the remaining
/// pods are left for the next call. The kernel aborts calls after 200 ms.
const ENOUGH: usize = 150_000;

impl SchedulePod for Engine {
    type Counts = Counts;

    fn cluster(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    fn choose(&mut self, pod: &Pod, nominated: u32, may_preempt: bool) -> ScheduleResult {
        let Some(rules) = self.rules_of(pod.class) else {
            return Err(refusal(self.cluster.mirror.node_count(), Vec::new()).into());
        };
        match self.best(pod, rules, nominated) {
            Some(node) => Ok(node),
            None => Err(self.refuse(pod, rules, may_preempt)),
        }
    }

    fn has_enough(&self) -> bool {
        self.work() >= ENOUGH
    }
}

impl Engine {
    /// Places pods in order; those of a group together or not at all.
    pub fn place(&mut self, pods: &[Pod], groups: &[PodGroup]) -> Placement {
        self.start_work();
        batch::place(self, pods, groups)
    }

    fn start_work(&mut self) {
        self.scratch.work = 0;
        self.cluster.counts.work = 0;
    }

    fn work(&self) -> usize {
        self.scratch.work + self.cluster.counts.work
    }

    /// Returns the best feasible node. The node that the pod was nominated to is preferred if it is feasible by now.
    pub(super) fn best(&mut self, pod: &Pod, rules: u32, nominated: u32) -> Option<u32> {
        if pod.pinned != 0 {
            return self.is_feasible(rules, pod.pinned).then_some(pod.pinned);
        }
        if nominated != 0 && self.is_feasible(rules, nominated) {
            return Some(nominated);
        }
        if self.needs_full_scan(rules) {
            self.scratch.work += 2 * self.cluster.mirror.node_count();
            return self.scan(pod, rules).best();
        }
        self.with_index(rules, |pair, context, question, scratch| {
            pair.best(context, question, scratch)
        })
    }

    fn is_feasible(&self, rules: u32, node: u32) -> bool {
        let node = self.cluster.mirror.node(node);
        node.is_some_and(|node| single_node::against(&self.cluster, &self.rule_cache.get(rules), node).is_empty())
    }

    /// Returns whether the index cannot be used. That is so if nominated pods affect where this one may go, since
    /// counters do not include them, or if the rules have too many topology keys.
    fn needs_full_scan(&self, rules: u32) -> bool {
        let mirror = &self.cluster.mirror;
        let counts = &self.cluster.counts;
        let rules = self.rule_cache.get(rules);
        if rules.many_keys {
            return true;
        }
        if mirror.nominations.is_empty() {
            return false;
        }
        let filters = rules.filters();
        let counts_for = |nomination: &Nomination| {
            let class = mirror.class(nomination.class);
            class.is_some_and(|class| class.said.priority >= rules.priority)
                && counts.adds_to_any(nomination.class, &filters)
        };
        !filters.is_empty() && mirror.nominations.values().any(counts_for)
    }

    pub(super) fn scan(&self, pod: &Pod, rules: u32) -> FullScan {
        let rules = self.rule_cache.get(rules);
        scan(&self.cluster, &self.scores, &self.weights, &rules, pod.pinned)
    }

    fn refuse(&mut self, pod: &Pod, rules: u32, may_preempt: bool) -> Refused {
        let mut refused: Refused = if pod.pinned != 0 || self.needs_full_scan(rules) {
            self.scratch.work += 2 * self.cluster.mirror.node_count();
            let refused = self.scan(pod, rules).refused;
            self.counted(refused).into()
        } else {
            self.with_index(rules, |pair, context, question, scratch| {
                pair.refusal(context, question, scratch)
            })
            .into()
        };
        let said = self
            .cluster
            .mirror
            .class(pod.class)
            .map(|class| (class.said.may_preempt, class.said.priority));
        let Some((true, priority)) = said.filter(|_| may_preempt) else {
            return refused;
        };
        if self.cluster.mirror.any_below(priority)
            && let Some((node, victims)) = self.make_room(pod, rules)
        {
            self.preempt(pod, node, priority, &victims);
            (refused.nominated, refused.victims) = (node, victims);
        }
        refused
    }

    pub(super) fn counted(&self, refused: Vec<(u32, Vec<Rule>)>) -> Refusal {
        let all = refused.into_iter().flat_map(|(_, rules)| rules).map(|rule| (rule, 1));
        refusal(self.cluster.mirror.node_count(), all.collect())
    }

    /// Returns the node where preemption costs least, and the victims.
    fn make_room(&mut self, pod: &Pod, rules: u32) -> Option<(u32, Vec<u32>)> {
        let asked = self.rule_cache.get(rules);
        if pod.pinned != 0 {
            let node = self.cluster.mirror.node(pod.pinned)?;
            let (_, victims) = crate::preempt::victims(&self.cluster, &asked, node)?;
            return Some((pod.pinned, victims));
        }
        self.with_index(rules, |pair, context, _, scratch| {
            cheapest(context.cluster, &asked, &mut pair.base.ranking, &mut scratch.work)
        })
    }

    /// Marks the victims as ending, and nominates the pod to their node.
    fn preempt(&mut self, pod: &Pod, node: u32, priority: i32, victims: &[u32]) {
        for victim in victims {
            self.use_budgets(*victim);
            self.cluster.set_ending(*victim, true);
        }
        let mirror = &mut self.cluster.mirror;
        let lower = |pod: &&u32| {
            let class = mirror
                .nominations
                .get(pod)
                .and_then(|nomination| mirror.class(nomination.class));
            class.is_some_and(|class| class.said.priority < priority)
        };
        let lower: Vec<u32> = mirror
            .node(node)
            .map_or(&[][..], |node| &node.nominated)
            .iter()
            .filter(lower)
            .copied()
            .collect();
        for other in lower {
            mirror.drop_nomination(other);
        }
        mirror.nominate(Nomination {
            pod: pod.id,
            node,
            class: pod.class,
        });
    }

    /// Counts a victim as a disruption in the budgets that select it.
    fn use_budgets(&mut self, victim: u32) {
        let mirror = &self.cluster.mirror;
        let Some(class) = mirror.class_of(victim).filter(|class| !class.labels.is_empty()) else {
            return;
        };
        let its = mirror
            .budgets_in(class.said.namespace)
            .filter(|budget| covers(budget, class, &mirror.names) && budget.disrupted.binary_search(&victim).is_err());
        let used: Vec<_> = its.cloned().collect();
        for mut budget in used {
            budget.allowed = budget.allowed.saturating_sub(1);
            budget.disrupted.push(victim);
            self.cluster.put_budget(budget);
        }
    }
}
