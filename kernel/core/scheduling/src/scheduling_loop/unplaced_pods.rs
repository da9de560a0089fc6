//! The pods for which the active plugin found no node, and the time of their next check for starvation.
use sampan_sandbox::scheduler::{PodId, Rule, TurnedDown};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Minimum time between two checks.
const INTERVAL: Duration = Duration::from_secs(5);

/// The pause after a check is at least this many times its duration.
const PAUSE_FACTOR: u32 = 20;

/// Waiting pods, by id.
#[derive(Debug, Default)]
pub struct UnplacedPods {
    /// True if the last refusal named the anti-affinity of other pods.
    pods: BTreeMap<PodId, bool>,
    /// The pods that the last good plugin placed in the last check, each with the note for its message.
    pub starved: BTreeMap<PodId, String>,
    /// The pod that was checked last.
    cursor: PodId,
    due: Option<Instant>,
}

impl UnplacedPods {
    pub fn insert(&mut self, id: PodId, turned_down: &[TurnedDown], now: Instant) {
        if self.pods.is_empty() {
            self.due = self.due.max(Some(now + INTERVAL));
        }
        let mut rules = turned_down.iter();
        self.pods
            .insert(id, rules.any(|one| one.rule == Rule::ExistingAntiAffinity));
    }

    pub fn remove(&mut self, id: PodId) {
        self.pods.remove(&id);
        self.starved.remove(&id);
    }

    pub fn contains(&self, id: PodId) -> bool {
        self.pods.contains_key(&id)
    }

    pub fn ids(&self) -> impl ExactSizeIterator<Item = PodId> {
        self.pods.keys().copied()
    }

    /// Returns whether the anti-affinity of other pods has excluded a node for this one.
    pub fn meets_anti_affinity(&self, id: PodId) -> bool {
        self.pods.get(&id) == Some(&true)
    }

    /// Returns the pods in turn, so that checks of a few each reach all.
    pub fn advance(&mut self) -> Option<PodId> {
        let later = self.pods.range(PodId(self.cursor.0 + 1)..).next();
        self.cursor = *later.or_else(|| self.pods.first_key_value())?.0;
        Some(self.cursor)
    }

    /// Returns when the next check is due; `None` while no pod waits.
    pub fn due(&self) -> Option<Instant> {
        self.due.filter(|_| !self.pods.is_empty())
    }

    /// Schedules the check after one that ran between these times.
    pub fn checked(&mut self, started: Instant, ended: Instant) {
        self.due = Some(ended + INTERVAL.max((ended - started) * PAUSE_FACTOR));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_due_only_while_a_pod_waits_and_later_after_a_slow_one() {
        let (mut unplaced, now, second) = (UnplacedPods::default(), Instant::now(), Duration::from_secs(1));
        assert_eq!(unplaced.due(), None);
        unplaced.insert(PodId(7), &[], now);
        unplaced.insert(PodId(7), &[], now + second);
        assert_eq!(unplaced.due(), Some(now + INTERVAL), "a retry does not delay it");
        unplaced.checked(now, now + second);
        unplaced.remove(PodId(7));
        assert_eq!(unplaced.due(), None);
        unplaced.insert(PodId(8), &[], now + second);
        assert_eq!(unplaced.due(), Some(now + second * 21));
    }

    #[test]
    fn pods_are_checked_in_turn() {
        let mut unplaced = UnplacedPods::default();
        assert_eq!(unplaced.advance(), None);
        for id in [9, 2, 5].map(PodId) {
            unplaced.insert(id, &[], Instant::now());
        }
        let order: Vec<_> = (0..4).filter_map(|_| unplaced.advance()).collect();
        assert_eq!(order, [2, 5, 9, 2].map(PodId));
    }
}
