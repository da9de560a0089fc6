//! Finds the best node of an index by comparing the best nodes of its rows.
use super::{
    Index, Pair, Question, ScoreContext, cell,
    scratch::{Row, Scratch},
};
use crate::{
    rules::Rules,
    score::{between, downwards, spread_norm, upwards},
};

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
        let mut pod_affinity = Range::EMPTY;
        let mut spread = Range::EMPTY;
        let mut preferred_weight = 0;
        let mut soft_taints = 0;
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
