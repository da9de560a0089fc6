//! Finds the best node of an index by comparing the best nodes of its rows.
use super::{Index, Pair, Question, ScoreContext, cell, rows::Row, spread::SpreadRoom};
use crate::{
    counts::Counts,
    rules::Rules,
    score::{between, downwards, spread_norm, upwards},
};

/// Buffers for placing a pod, kept to avoid allocations.
#[derive(Debug, Default)]
pub struct Scratch {
    /// The lowest count for each required spread constraint.
    pub(super) least: Vec<i32>,
    /// Set if no existing pod matches the affinity, but the pod itself does.
    pub(super) first_of_its_kind: bool,
    pub(super) rows: Vec<Row>,
    /// The counts of single nodes, row by row.
    pub(super) locals: Vec<i32>,
    /// The number of marked nodes in each cell of the base index.
    pub(super) taken: Vec<u32>,
    pub(super) room: SpreadRoom,
    /// The amount of work: evaluated nodes, and rows, which cost less.
    pub work: usize,
}

/// The lowest and the highest of some values.
#[derive(Clone, Copy)]
struct Range(i64, i64);

impl Range {
    const EMPTY: Range = Range(i64::MAX, i64::MIN);

    fn add(&mut self, value: i64) {
        self.0 = self.0.min(value);
        self.1 = self.1.max(value);
    }
}

impl Scratch {
    pub(super) fn prepare(&mut self, rules: &Rules, counts: &Counts) {
        self.least.clear();
        self.least.extend(rules.hard.iter().map(|hard| {
            let filter = counts.get(hard.counter).spec.filter;
            if counts.topology.domains(hard.key, filter) < hard.min_domains {
                0
            } else {
                counts.least(hard.counter)
            }
        }));
        let nobody = || rules.affinity.iter().all(|near| counts.get(near.counter).total == 0);
        self.first_of_its_kind = rules.affinity_own && nobody();
    }
}

impl Pair<'_> {
    pub(super) fn catch_up(&mut self, context: &ScoreContext<'_>) -> usize {
        let marks = self.marks.as_deref_mut().map_or(0, |marks| marks.catch_up(context));
        1 + self.base.catch_up(context) + marks
    }

    /// Returns the best node for the current state of the mirror.
    pub fn best(&mut self, context: &ScoreContext<'_>, question: &Question, scratch: &mut Scratch) -> Option<u32> {
        scratch.work += self.catch_up(context);
        if self.is_flat(&question.rules) {
            return self.base.best_of_all();
        }
        let counts = &context.cluster.counts;
        scratch.prepare(&question.rules, counts);
        self.make_rows(question, scratch);
        scratch.work += scratch.rows.len() / 4;
        let mut rows = std::mem::take(&mut scratch.rows);
        let base = &*self.base;
        rows.retain(|row| base.pods_against(question, row, scratch, counts).is_none());
        if !question.rules.pulls.is_empty() {
            for row in &mut rows {
                row.pod_affinity = base.pod_affinity(question, row, &scratch.locals, counts);
            }
        }
        if !question.rules.soft.is_empty() {
            base.weigh_spread(question, &mut rows, scratch, counts);
        }
        let best = self.best_of(context, &rows);
        scratch.rows = rows;
        best
    }

    /// Returns whether all rows have equal scores apart from the rank of their nodes.
    fn is_flat(&self, rules: &Rules) -> bool {
        let counted = rules.are_alone() && rules.soft.is_empty() && rules.pulls.is_empty();
        counted
            && self
                .base
                .bases
                .iter()
                .all(|base| base.preferred_weight == 0 && base.soft_taints == 0)
    }

    /// Returns the best node of the feasible rows.
    fn best_of(&mut self, context: &ScoreContext<'_>, rows: &[Row]) -> Option<u32> {
        let (mut pod_affinity, mut spread) = (Range::EMPTY, Range::EMPTY);
        let (mut preferred_weight, mut soft_taints) = (0, 0);
        for row in rows {
            let base = &self.base.bases[row.base as usize];
            preferred_weight = preferred_weight.max(base.preferred_weight);
            soft_taints = soft_taints.max(base.soft_taints);
            pod_affinity.add(row.pod_affinity);
            if let Some(raw) = row.spread {
                spread.add(raw);
            }
        }
        let [_, _, _, of_affinity, of_taints, of_pods, of_spread] = *context.weights;
        let mut best: Option<(i64, u64)> = None;
        for row in rows {
            let base = &self.base.bases[row.base as usize];
            let apart = of_affinity * upwards(base.preferred_weight, preferred_weight)
                + of_taints * downwards(base.soft_taints, soft_taints)
                + of_pods * between(row.pod_affinity, pod_affinity.0, pod_affinity.1)
                + of_spread * row.spread.map_or(0, |raw| spread_norm(raw, spread.0, spread.1));
            if let Some(top) = self.top_of(row) {
                best = best.max(Some((apart + cell::score(top), cell::tie(top))));
            }
        }
        best.map(|(_, tie)| cell::node(tie))
    }
}

impl Index {
    fn best_of_all(&mut self) -> Option<u32> {
        let mut best = None;
        for number in 0..self.cells.len() {
            if self.cells[number].live > 0 {
                best = best.max(self.top(number as u32));
            }
        }
        best.map(cell::node)
    }
}
