//! Decides whether a failure of a controller (a trap, a timeout, too much memory, an invalid plan) is due to an object or
//! to the plugin.
//!
//! A plugin fails on an object if it fails three times in a row on the object's key. The plugin itself is at fault if it
//! fails on five different keys in a row, and then also on a sample of the keys that it has reconciled before.
use super::work_queue::hash_of;
use sampan_api::Key;
use std::collections::{BTreeSet, HashMap};

/// Failures in a row after which a key is given up.
const MAX_FAILURES: u32 = 3;

/// Number of different keys in a row after which the plugin is suspected.
const MAX_KEYS: usize = 5;

/// Number of reconciled keys that are remembered: those with the lowest hashes, which makes them a fair sample.
const SAMPLE: usize = 8;

/// The cause of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Not known yet: the key is tried again.
    Open,
    Object,
    Plugin,
}

/// The failures of one plugin.
#[derive(Debug, Default)]
pub struct FailureLog {
    /// Failures in a row by key.
    failures: HashMap<Key, u32>,
    /// Refused plans in a row by key.
    refusals: HashMap<Key, u32>,
    /// Different keys that have failed since the last success.
    in_a_row: Vec<Key>,
    sample: BTreeSet<(u64, Key)>,
    /// True if the plugin has reconciled an existing object.
    works: bool,
}

impl FailureLog {
    /// Records that a key was reconciled. Only existing objects count: for a deleted one there is little to do.
    pub fn succeeded(&mut self, key: &Key, exists: bool) {
        self.forget(key);
        let hash = hash_of(key);
        if !exists {
            self.sample.remove(&(hash, key.clone()));
            return;
        }
        self.works = true;
        self.in_a_row.clear();
        let is_low = self.sample.last().is_some_and(|(highest, _)| hash < *highest);
        if self.sample.len() < SAMPLE || is_low {
            self.sample.insert((hash, key.clone()));
        }
        if self.sample.len() > SAMPLE {
            self.sample.pop_last();
        }
    }

    /// Records that a plan for a key was refused. The plugin has answered, so this is due to the object or not known yet.
    pub fn refused(&mut self, key: &Key) -> Verdict {
        self.in_a_row.clear();
        if count(&mut self.refusals, key) {
            Verdict::Object
        } else {
            Verdict::Open
        }
    }

    /// Records a failure, and returns what it is due to.
    pub fn failed(&mut self, key: &Key) -> Verdict {
        let given_up = count(&mut self.failures, key);
        self.sample.remove(&(hash_of(key), key.clone()));
        if !self.in_a_row.contains(key) {
            self.in_a_row.push(key.clone());
        }
        if self.is_suspect() && self.sample.is_empty() {
            Verdict::Plugin
        } else if given_up {
            Verdict::Object
        } else {
            Verdict::Open
        }
    }

    fn is_suspect(&self) -> bool {
        self.in_a_row.len() >= MAX_KEYS
    }

    /// Returns a key to reconcile before all others: whether that fails, too, tells if the plugin is at fault.
    pub fn probe(&self) -> Option<&Key> {
        let (_, key) = self.sample.first().filter(|_| self.is_suspect())?;
        Some(key)
    }

    /// Returns whether the plugin fails on the object of a key.
    pub fn is_given_up(&self, key: &Key) -> bool {
        self.failures.get(key).is_some_and(|failures| *failures >= MAX_FAILURES)
    }

    /// Forgets the failures of a key, since its object has changed.
    pub fn forget(&mut self, key: &Key) {
        self.failures.remove(key);
        self.refusals.remove(key);
    }

    /// Returns whether the plugin has reconciled an existing object.
    pub fn works(&self) -> bool {
        self.works
    }
}

/// Counts a failure of a key, and returns whether the key is given up.
fn count(failures: &mut HashMap<Key, u32>, key: &Key) -> bool {
    let failures = failures.entry(key.clone()).or_default();
    *failures += 1;
    *failures >= MAX_FAILURES
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Key {
        Key::new("configmaps", "default", name)
    }

    /// Lets a plugin that fails on keys with a prefix reconcile keys, and returns the last verdict.
    fn run(log: &mut FailureLog, fails_on: &str, keys: impl Iterator<Item = Key>) -> Verdict {
        let mut last = Verdict::Open;
        let mut reconcile = |log: &mut FailureLog, key: &Key| {
            if key.name.starts_with(fails_on) {
                last = log.failed(key);
            } else {
                log.succeeded(key, true);
            }
        };
        for key in keys {
            reconcile(log, &key);
            while let Some(probe) = log.probe().cloned() {
                reconcile(log, &probe);
            }
        }
        last
    }

    #[test]
    fn one_object_never_condemns_the_plugin() {
        let mut log = FailureLog::default();
        let verdicts = [(); 4].map(|()| log.failed(&key("poison")));
        assert_eq!(
            verdicts,
            [Verdict::Open, Verdict::Open, Verdict::Object, Verdict::Object]
        );
        assert!(log.is_given_up(&key("poison")) && !log.works());
        log.forget(&key("poison"));
        assert_eq!(log.failed(&key("poison")), Verdict::Open);
    }

    #[test]
    fn refused_plans_never_condemn_the_plugin() {
        let mut log = FailureLog::default();
        for number in 0..10 {
            let refused = key(&number.to_string());
            let verdicts = [(); 3].map(|()| log.refused(&refused));
            assert_eq!(verdicts, [Verdict::Open, Verdict::Open, Verdict::Object]);
        }
        // It answers, so it does not fail on everything.
        for number in 0..4 {
            log.failed(&key(&format!("a{number}")));
        }
        log.refused(&key("0"));
        assert_eq!(log.failed(&key("b")), Verdict::Open);
        assert!(log.probe().is_none());
        // Failures on one object can roll back a plugin that has never succeeded. Refused plans do not count as such failures.
        assert_eq!(log.failed(&key("0")), Verdict::Open);
    }

    #[test]
    fn a_plugin_that_fails_on_everything_is_at_fault() {
        let mut log = FailureLog::default();
        let keys = |prefix: &'static str, count: usize| (0..count).map(move |number| key(&format!("{prefix}{number}")));
        assert_eq!(run(&mut log, "", keys("a", 4)), Verdict::Open);
        assert_eq!(run(&mut log, "", keys("b", 1)), Verdict::Plugin);
        // It worked, and fails on everything from now on.
        let mut log = FailureLog::default();
        run(&mut log, "none", keys("a", 100));
        assert_eq!(run(&mut log, "", keys("b", 5)), Verdict::Plugin);
    }

    #[test]
    fn many_bad_objects_in_a_row_do_not_condemn_a_plugin_that_works_on_others() {
        let mut log = FailureLog::default();
        let keys = |prefix: &'static str, count: usize| (0..count).map(move |number| key(&format!("{prefix}{number}")));
        run(&mut log, "bad", keys("good", 1000));
        assert_eq!(run(&mut log, "bad", keys("bad", 300)), Verdict::Open);
        // A tenth of those that it has reconciled become bad.
        assert_eq!(run(&mut log, "good1", keys("good", 1000)), Verdict::Open);
        assert!(log.works() && log.probe().is_none());
    }
}
