//! Compares a shadow's decisions with those of the active plugin: counts, and the latest decisions that differed.
use super::LoadedPlugin;
use std::{collections::VecDeque, time::Duration};

/// Maximum number of differing decisions that are kept.
pub const MAX_DIFFERENCES: usize = 1000;

/// Maximum length of a plan or reason that is kept, in bytes.
const MAX_TEXT_BYTES: usize = 400;

/// Counts of compared decisions. A waiting pod counts in each call that it is part of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The same node; for a controller, the same plan.
    pub same: u64,
    /// Another node; for a controller, another plan.
    pub otherwise: u64,
    /// Only the candidate found a node.
    pub only_candidate: u64,
    /// Only the active plugin found a node.
    pub only_active: u64,
    pub neither: u64,
}

/// Totals of one plugin.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Side {
    pub decisions: u64,
    /// Pods that would preempt others.
    pub preemptions: u64,
    pub took: Duration,
}

/// A decision that differed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DifferingDecision {
    pub resource: String,
    pub namespace: String,
    pub name: String,
    /// Node names, empty for none; for a controller, descriptions of the plans.
    pub active: String,
    pub candidate: String,
    /// A scheduler's refusal or scores, or the first write in which two plans differ.
    pub why: String,
    pub at_ms: u64,
}

/// The comparison of a shadow. It starts over when the plugin becomes a shadow, the active plugin changes, or the term
/// changes.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The active plugin, its digest and the term, and the time of the first comparison.
    against: Option<(String, String, u64)>,
    since_ms: u64,
    tally: Tally,
    active: Side,
    candidate: Side,
    differing: VecDeque<DifferingDecision>,
}

/// A report of a comparison.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub active: (String, String),
    pub since_ms: u64,
    pub tally: Tally,
    pub sides: [Side; 2],
    /// Newest first.
    pub differing: Vec<DifferingDecision>,
}

impl Tally {
    pub fn all(&self) -> u64 {
        self.same + self.neither + self.differed()
    }

    pub fn differed(&self) -> u64 {
        self.otherwise + self.only_candidate + self.only_active
    }

    /// Counts a decision by the two nodes (0 for none). Returns whether they differ.
    pub fn count(&mut self, active: u32, candidate: u32) -> bool {
        let field = match (active, candidate) {
            (0, 0) => &mut self.neither,
            (0, _) => &mut self.only_candidate,
            (_, 0) => &mut self.only_active,
            (one, other) if one == other => &mut self.same,
            _ => &mut self.otherwise,
        };
        *field += 1;
        active != candidate
    }
}

impl Comparison {
    /// Starts over.
    pub fn begin(&mut self) {
        *self = Comparison::default();
    }

    /// Returns the comparison with an active plugin (`None`: the built-in scheduler) in a term. Starts over if either
    /// has changed.
    pub fn against(&mut self, active: Option<&LoadedPlugin>, term: u64, now_ms: u64) -> &mut Self {
        let (name, digest) = match active {
            Some(plugin) => (plugin.name.as_str(), plugin.digest.as_str()),
            None => ("built-in", ""),
        };
        let same = |known: &(String, String, u64)| known.0 == name && known.1 == digest && known.2 == term;
        if !self.against.as_ref().is_some_and(same) {
            self.begin();
            self.against = Some((name.to_owned(), digest.to_owned(), term));
            self.since_ms = now_ms;
        }
        self
    }

    /// Counts a decision by the two nodes (0 for none). Returns whether they differ.
    pub fn count(&mut self, active: u32, candidate: u32) -> bool {
        self.tally.count(active, candidate)
    }

    /// Adds to the totals of both plugins.
    pub fn sides(&mut self, active: Side, candidate: Side) {
        for (kept, more) in [(&mut self.active, active), (&mut self.candidate, candidate)] {
            kept.decisions += more.decisions;
            kept.preemptions += more.preemptions;
            kept.took += more.took;
        }
    }

    /// Stores a decision that differed, and drops the oldest one if there are too many.
    pub fn remember(&mut self, mut differing: DifferingDecision) {
        for text in [&mut differing.active, &mut differing.candidate, &mut differing.why] {
            if text.len() > MAX_TEXT_BYTES {
                text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
                text.push('…');
            }
        }
        if self.differing.len() == MAX_DIFFERENCES {
            self.differing.pop_front();
        }
        self.differing.push_back(differing);
    }

    pub fn tally(&self) -> Tally {
        self.tally
    }

    /// Returns a report with at most `most` differing decisions.
    pub fn report(&self, most: usize) -> Report {
        let (name, digest, _) = self.against.clone().unwrap_or_default();
        Report {
            active: (name, digest),
            since_ms: self.since_ms,
            tally: self.tally,
            sides: [self.active, self.candidate],
            differing: self.differing.iter().rev().take(most).cloned().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decisions_are_classified_and_only_the_last_are_remembered() {
        let mut comparison = Comparison::default();
        comparison.against(None, 1, 7);
        for (active, candidate, differs) in [(1, 1, false), (1, 2, true), (0, 2, true), (1, 0, true), (0, 0, false)] {
            assert_eq!(comparison.count(active, candidate), differs);
        }
        let all = Tally {
            same: 1,
            otherwise: 1,
            only_candidate: 1,
            only_active: 1,
            neither: 1,
        };
        assert_eq!((comparison.tally(), all.all(), all.differed()), (all, 5, 3));
        for at_ms in 0..=MAX_DIFFERENCES as u64 {
            comparison.remember(DifferingDecision {
                at_ms,
                why: "ä".repeat(MAX_TEXT_BYTES),
                ..DifferingDecision::default()
            });
        }
        let report = comparison.report(2);
        let times: Vec<u64> = report.differing.iter().map(|one| one.at_ms).collect();
        assert_eq!((report.since_ms, times), (7, vec![1000, 999]));
        assert_eq!(report.differing[0].why.chars().count(), MAX_TEXT_BYTES / 2 + 1);
        assert_eq!(comparison.report(5000).differing.len(), MAX_DIFFERENCES);
        // With the same plugin and term it continues; in another term it starts over.
        assert_eq!(comparison.against(None, 1, 9).tally(), all);
        assert_eq!(comparison.against(None, 2, 9).tally(), Tally::default());
    }
}
