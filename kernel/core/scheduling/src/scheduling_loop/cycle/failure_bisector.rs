//! Finds out whether a plugin fails by itself, or because of a single pod.
//!
//! The pods of a failed call are tried again in two halves, and so on with the half that fails. If both halves fail, or
//! several pods make the plugin fail, the plugin is to blame. An instance can fail because of its earlier calls, so a
//! single pod is blamed only if it also fails as the first call of a fresh instance.
use sampan_sandbox::scheduler::{PodGroup, PodId};
use std::collections::{HashMap, VecDeque};

/// Once this many pods have each made a plugin fail, the plugin is at fault.
const MAX_POISONED: usize = 3;

/// Pods that are placed together: one pod, or a group with its minimum size.
#[derive(Clone, Debug, PartialEq)]
pub struct Unit {
    pub pods: Vec<PodId>,
    pub least: Option<u32>,
}

/// The pods of one call.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Call {
    pub units: Vec<Unit>,
    /// The number of the split that it is a half of; 0 for none.
    pub half_of: u32,
    /// Set if it repeats a failed call of a single unit.
    pub is_repetition: bool,
}

/// The cause of a failure.
#[derive(Debug, PartialEq)]
pub enum BisectResult {
    /// Not known yet: the halves will be tried, or the call is repeated.
    Open,
    /// This pod or group.
    Unit(Unit),
    Policy,
}

/// Calls that are to be tried separately.
#[derive(Debug, Default)]
pub struct FailureBisector {
    /// Oldest first, so that both halves are tried before any quarter.
    calls: VecDeque<Call>,
    /// Number of failed halves of each split.
    failed: HashMap<u32, u32>,
    last: u32,
    poisoned: usize,
}

impl Call {
    /// Creates a call from pods in their order, and the groups among them.
    pub fn new(pods: &[PodId], groups: &[PodGroup]) -> Self {
        let mut units = Vec::new();
        let mut groups = groups.iter();
        let mut at = 0;
        let mut group = groups.next();
        while at < pods.len() {
            let (count, least) = match group {
                Some(here) if here.first as usize == at => {
                    group = groups.next();
                    (here.count as usize, Some(here.least))
                }
                _ => (1, None),
            };
            let end = (at + count.max(1)).min(pods.len());
            units.push(Unit {
                pods: pods.get(at..end).unwrap_or_default().to_vec(),
                least,
            });
            at = end;
        }
        Call {
            units,
            ..Call::default()
        }
    }

    pub fn pods(&self) -> impl Iterator<Item = PodId> {
        self.units.iter().flat_map(|unit| &unit.pods).copied()
    }

    pub fn groups(&self) -> Vec<PodGroup> {
        let mut first = 0;
        let mut groups = Vec::new();
        for unit in &self.units {
            let count = unit.pods.len() as u32;
            groups.extend(unit.least.map(|least| PodGroup { first, count, least }));
            first += count;
        }
        groups
    }
}

impl FailureBisector {
    /// Returns the next call that is to be tried separately.
    pub fn next(&mut self) -> Option<Call> {
        self.calls.pop_front()
    }

    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Records a failed call, and returns the cause if it is known. The next call must go to a fresh instance.
    pub fn failed(&mut self, mut call: Call) -> BisectResult {
        if call.half_of != 0 {
            let failed = self.failed.entry(call.half_of).or_default();
            *failed += 1;
            if *failed > 1 {
                return BisectResult::Policy;
            }
        }

        if call.units.len() == 1 && !call.is_repetition {
            // At the front, since any other call would use the fresh instance first.
            self.calls.push_front(Call {
                units: call.units,
                half_of: 0,
                is_repetition: true,
            });
            return BisectResult::Open;
        }
        if call.units.len() < 2 {
            return call.units.pop().map_or(BisectResult::Policy, BisectResult::Unit);
        }

        self.last += 1;
        let second = call.units.split_off(call.units.len() / 2);
        for units in [call.units, second] {
            self.calls.push_back(Call {
                units,
                half_of: self.last,
                is_repetition: false,
            });
        }
        BisectResult::Open
    }

    /// Counts a pod that makes the plugin fail. Returns whether there are too many.
    pub fn poisoned(&mut self) -> bool {
        self.poisoned += 1;
        self.poisoned >= MAX_POISONED
    }

    /// Forgets everything, since another plugin is active, and returns the pods that are to be tried again.
    pub fn clear(&mut self) -> Vec<PodId> {
        let calls = std::mem::take(self).calls;
        calls.iter().flat_map(Call::pods).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs until no call is left. Returns the causes, the number of failed calls, and the placed pods.
    fn bisect(pods: &[u32], poisons: impl Fn(&[u32]) -> bool) -> (Vec<BisectResult>, usize, Vec<u32>) {
        let (mut bisector, mut blamed, mut fails, mut placed) = (FailureBisector::default(), Vec::new(), 0, Vec::new());
        let mut next = Some(Call::new(&Vec::from_iter(pods.iter().copied().map(PodId)), &[]));
        while let Some(call) = next {
            let asked: Vec<u32> = call.pods().map(|id| id.0).collect();
            if poisons(&asked) {
                fails += 1;
                match bisector.failed(call) {
                    BisectResult::Open => {}
                    BisectResult::Policy => return (vec![BisectResult::Policy], fails, placed),
                    blame => blamed.push(blame),
                }
            } else {
                placed.extend(asked);
            }
            next = bisector.next();
        }
        (blamed, fails, placed)
    }

    #[test]
    fn one_of_many_is_found_and_the_others_are_placed() {
        let pods: Vec<u32> = (1..=256).collect();
        for culprit in [1, 77, 256] {
            let (blamed, fails, placed) = bisect(&pods, |asked| asked.contains(&culprit));
            let unit = Unit {
                pods: vec![PodId(culprit)],
                least: None,
            };
            assert_eq!((blamed, fails, placed.len()), (vec![BisectResult::Unit(unit)], 10, 255));
        }
    }

    #[test]
    fn a_policy_that_fails_over_everything_is_blamed_at_once() {
        let (blamed, fails, _) = bisect(&[1, 2, 3, 4, 5, 6, 7, 8], |_| true);
        // The first call and both of its halves.
        assert_eq!((blamed, fails), (vec![BisectResult::Policy], 3));
    }

    #[test]
    fn a_failure_that_does_not_recur_blames_no_pod() {
        let once = std::cell::Cell::new(true);
        let (blamed, fails, placed) = bisect(&[1, 2, 3], |_| once.replace(false));
        assert_eq!((blamed, fails, placed), (vec![], 1, vec![1, 2, 3]));
    }

    #[test]
    fn a_pod_that_fails_only_a_used_instance_is_not_blamed() {
        for pods in [vec![7], vec![7, 8], vec![6, 7], vec![5, 6, 7, 8]] {
            // A call that succeeds uses the instance, and one that fails replaces it.
            let is_used = std::cell::Cell::new(true);
            let (blamed, _, mut placed) = bisect(&pods, |asked| {
                let fails = asked.contains(&7) && (is_used.get() || asked.len() > 1);
                is_used.set(!fails);
                fails
            });
            placed.sort_unstable();
            assert_eq!((blamed, placed), (vec![], pods));
        }
    }

    #[test]
    fn groups_stay_together() {
        let group = PodGroup {
            first: 1,
            count: 2,
            least: 2,
        };
        let call = Call::new(&[7, 8, 9, 10].map(PodId), &[group]);
        assert_eq!(call.units.len(), 3);
        assert_eq!(
            (call.groups(), call.pods().map(|id| id.0).collect::<Vec<_>>()),
            (vec![group], vec![7, 8, 9, 10])
        );
    }
}
