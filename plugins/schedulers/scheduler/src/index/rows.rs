//! Combines the cells of the base index and of the marks index to rows that rules are evaluated for.
use super::{
    Index, NONE, Scratch, cell,
    layout::{At, Layout, MISSING},
    scratch::Row,
};
use crate::{
    counts::{Counts, NOWHERE},
    rules::Rules,
};
use sampan_sdk::scheduler::types::Rule;
use std::rc::Rc;

/// A set of rules, and where they find their counts.
pub struct Question {
    pub rules: Rc<Rules>,
    pub layout: Rc<Layout>,
}

/// The two indexes of a set of rules. There are no marks if nothing is counted on single nodes.
pub struct Pair<'a> {
    pub base: &'a mut Index,
    pub marks: Option<&'a mut Index>,
}

impl Pair<'_> {
    /// Finds the base in the base index for each base of the marks index. Each marked node is in the base index,
    /// too, in the only cell of that base.
    fn match_bases(&mut self) {
        let Some(marks) = &mut self.marks else { return };
        let (built, matched) = &mut marks.in_base;
        if *built != self.base.built {
            (*built, *matched) = (self.base.built, Vec::new());
        }
        matched.resize(marks.bases.len(), NONE);
        let unmatched = matched
            .iter_mut()
            .zip(&marks.bases)
            .filter(|(matched, _)| **matched == NONE);
        for (matched, base) in unmatched {
            *matched = self.base.base_ids.get(base).copied().unwrap_or(NONE);
        }
    }

    /// Creates the rows of all nodes on which the pod fits.
    pub(super) fn make_rows(&mut self, question: &Question, scratch: &mut Scratch) {
        self.match_bases();
        scratch.rows.clear();
        scratch.locals.clear();
        scratch.taken.clear();
        scratch.taken.resize(self.base.cells.len(), 0);
        if let Some(marks) = self.marks.as_deref() {
            for (number, cell) in open(marks) {
                let base = marks.in_base.1[cell.base as usize];
                let in_base = self.base.plain.get(base as usize).map(|cell| *cell as usize);
                if let Some(taken) = in_base.and_then(|cell| scratch.taken.get_mut(cell)) {
                    *taken += cell.live;
                    scratch.add_row(number, base, cell.live, true);
                    scratch.locals.extend_from_slice(&cell.locals);
                }
            }
        }
        for (number, cell) in open(self.base) {
            let live = cell.live - scratch.taken[number as usize];
            if live > 0 {
                scratch.add_row(number, cell.base, live, false);
                let present = self.base.bases[cell.base as usize].present;
                question.layout.add_none(present, &mut scratch.locals);
            }
        }
    }

    /// Returns the best rank of a row.
    pub(super) fn top_of(&mut self, row: &Row) -> Option<u64> {
        let marks = self.marks.as_deref_mut();
        let Some(marks) = marks else {
            return self.base.top(row.cell);
        };
        if row.is_marked {
            return marks.top(row.cell);
        }
        let mut aside = Vec::new();
        let best = loop {
            match self.base.top(row.cell) {
                Some(rank) if marks.positions.get(cell::node(rank)).is_some() => {
                    aside.extend(self.base.cells[row.cell as usize].pop());
                }
                top => break top,
            }
        };
        let cell = &mut self.base.cells[row.cell as usize];
        aside.into_iter().for_each(|rank| cell.push(rank));
        best
    }
}

/// Returns the cells whose nodes are feasible apart from other pods.
fn open(index: &Index) -> impl Iterator<Item = (u32, &cell::Cell)> {
    let open = (0..).zip(&index.cells);
    open.filter(|(_, cell)| cell.live > 0 && cell.against.is_empty())
}

impl Index {
    pub(super) fn top(&mut self, number: u32) -> Option<u64> {
        let (top, dropped) = self.cells[number as usize].top(number, &self.positions);
        self.entries -= dropped;
        top
    }

    /// Returns the rule by which other pods exclude the nodes of a row.
    pub(super) fn pods_against(
        &self,
        question: &Question,
        row: &Row,
        scratch: &Scratch,
        counts: &Counts,
    ) -> Option<Rule> {
        let rules = &question.rules;
        let layout = &question.layout;
        let parts = &self.bases[row.base as usize].parts;
        let locals = &scratch.locals[row.locals..];

        for ((hard, at), least) in rules.hard.iter().zip(&layout.hard).zip(&scratch.least) {
            let there = match read(*at, hard.counter, locals, parts, counts) {
                MISSING => return Some(Rule::SpreadLabel),
                there => there,
            };
            if there + hard.own - least > hard.max_skew {
                return Some(Rule::Spread);
            }
        }

        if !rules.affinity.is_empty() {
            let reads = rules.affinity.iter().zip(&layout.affinity);
            let lowest = reads
                .map(|(near, at)| read(*at, near.counter, locals, parts, counts))
                .min();
            let near_all = lowest.is_some_and(|lowest| lowest > 0);
            if lowest == Some(MISSING) || !(near_all || scratch.first_of_its_kind) {
                return Some(Rule::Affinity);
            }
        }

        let any = |(shared, own): &(Vec<(usize, u32)>, Option<usize>)| {
            let at_part = |(position, counter): &(usize, u32)| counts.get(*counter).at(parts[*position]) > 0;
            own.is_some_and(|own| locals[own] > 0) || shared.iter().any(at_part)
        };
        if any(&layout.anti_affinity) {
            return Some(Rule::AntiAffinity);
        }
        any(&layout.existing).then_some(Rule::ExistingAntiAffinity)
    }

    /// Returns the raw inter-pod affinity score of a row.
    pub(super) fn pod_affinity(&self, question: &Question, row: &Row, locals: &[i32], counts: &Counts) -> i64 {
        let (shared, own) = &question.layout.pulls;
        let parts = &self.bases[row.base as usize].parts;
        let mut sum = own.map_or(0, |own| i64::from(locals[row.locals + own]));
        for (position, counter, weight) in shared {
            if parts[*position] != NOWHERE {
                sum += i64::from(*weight) * i64::from(counts.get(*counter).at(parts[*position]));
            }
        }
        sum
    }

    /// Appends the counts for the preferred spread constraints.
    pub(super) fn soft_counts(
        &self,
        question: &Question,
        row: &Row,
        locals: &[i32],
        counts: &Counts,
        into: &mut Vec<i32>,
    ) {
        let parts = &self.bases[row.base as usize].parts;
        let reads = question.rules.soft.iter().zip(&question.layout.soft);
        into.extend(reads.map(|(soft, at)| read(*at, soft.counter, &locals[row.locals..], parts, counts)));
    }
}

impl Scratch {
    fn add_row(&mut self, cell: u32, base: u32, live: u32, is_marked: bool) {
        self.rows.push(Row {
            cell,
            is_marked,
            base,
            live,
            locals: self.locals.len(),
            pod_affinity: 0,
            spread: None,
        });
    }
}

/// Returns a count that a rule needs; [`MISSING`] if the nodes lack the label.
fn read(place: At, counter: u32, locals: &[i32], parts: &[u32], counts: &Counts) -> i32 {
    match place {
        At::Own(own) => locals[own],
        At::Part(position) => match parts[position] {
            NOWHERE => MISSING,
            part => counts.get(counter).at(part),
        },
    }
}
