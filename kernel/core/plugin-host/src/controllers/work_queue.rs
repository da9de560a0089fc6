//! Work queue of keys to reconcile: each key is queued once, and failing keys are retried with back-off. Some keys are
//! held back, whatever changes.
use sampan_api::Key;
use std::{
    collections::{BTreeSet, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    time::{Duration, Instant},
};

/// Delay after the first failure, doubled with each further one up to [`MAX_RETRY_DELAY`].
const MIN_RETRY_DELAY: Duration = Duration::from_millis(10);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Delay before a key that was set aside is tried again because something else than its object has changed.
const SET_ASIDE_DELAY: Duration = Duration::from_secs(600);

/// Why a key is queued, for the log.
pub type Trigger = &'static str;

/// Why a key is held back.
#[derive(Clone, Copy, Debug)]
enum Hold {
    /// The plugin fails on the key's object. A change of that object releases the key; other changes queue it no earlier than
    /// this time.
    SetAside(Instant),
    /// The plugin writes too much for the key. The key waits until this time, whatever changes.
    Throttled(Instant),
    /// The plugin wrote too much for too long. The key is not queued again.
    Stopped,
}

/// Keys in the order in which they are due. Those that are due at the same time come in the order of their hashes: the
/// objects on which a plugin fails often have similar names, and a run of them must not look like a plugin that fails on
/// everything.
///
/// `due` and `order` hold the same keys, each once and with the same time.
#[derive(Debug, Default)]
pub struct WorkQueue {
    due: HashMap<Key, (Instant, Trigger)>,
    order: BTreeSet<(Instant, u64, Key)>,
    failures: HashMap<Key, u32>,
    held: HashMap<Key, Hold>,
}

/// Returns a hash that is the same in every process.
pub fn hash_of(key: &Key) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

impl WorkQueue {
    /// Starts again with these keys. Those that write too much stay held back.
    pub fn refill(&mut self, keys: Vec<Key>, now: Instant) {
        self.held.retain(|_, hold| !matches!(hold, Hold::SetAside(_)));
        *self = WorkQueue {
            held: std::mem::take(&mut self.held),
            ..WorkQueue::default()
        };
        keys.into_iter().for_each(|key| self.add(key, now, "resync"));
    }

    /// Queues a key for `when`, or for the time until which it is held back, unless it is already due earlier.
    pub fn add(&mut self, key: Key, when: Instant, trigger: Trigger) {
        let when = match self.held.get(&key) {
            Some(Hold::Stopped) => return,
            Some(Hold::SetAside(until) | Hold::Throttled(until)) => when.max(*until),
            None => when,
        };
        match self.due.get(&key) {
            Some((known, _)) if *known <= when => return,
            Some((known, _)) => {
                self.order.remove(&(*known, hash_of(&key), key.clone()));
            }
            None => {}
        }
        self.due.insert(key.clone(), (when, trigger));
        self.order.insert((when, hash_of(&key), key));
    }

    /// Frees the room that a burst of keys has left.
    pub fn shrink(&mut self) {
        self.due.shrink_to(2 * self.due.len());
        self.failures.shrink_to(2 * self.failures.len());
    }

    /// Takes up to `most` keys that are due.
    pub fn take(&mut self, most: usize, now: Instant) -> Vec<(Key, Trigger)> {
        let mut taken = Vec::new();
        while taken.len() < most && self.order.first().is_some_and(|(due, ..)| *due <= now) {
            if let Some((_, _, key)) = self.order.pop_first() {
                taken.extend(self.due.remove(&key).map(|(_, trigger)| (key, trigger)));
            }
        }
        taken
    }

    /// Returns for how long each key has been due, in the order in which they are taken.
    pub fn waits(&self, now: Instant) -> impl Iterator<Item = Duration> {
        self.order
            .iter()
            .map_while(move |(due, ..)| now.checked_duration_since(*due))
    }

    /// Queues a key again after a failure, with back-off.
    pub fn failed(&mut self, key: Key, now: Instant) {
        let delay = self.retry_delay(&key);
        self.add(key, now + delay, "retry");
    }

    /// Counts a failure of a key, and returns the delay before the next attempt.
    fn retry_delay(&mut self, key: &Key) -> Duration {
        let failures = self.failures.entry(key.clone()).or_default();
        *failures += 1;
        sampan_tasks::backoff::delay(MIN_RETRY_DELAY, MAX_RETRY_DELAY, *failures - 1)
    }

    /// Holds a key back until its object changes.
    pub fn set_aside(&mut self, key: Key, now: Instant) {
        self.failures.remove(&key);
        self.held.insert(key, Hold::SetAside(now + SET_ASIDE_DELAY));
    }

    /// Releases a key that was set aside, since its object has changed. Returns false for all other keys.
    pub fn release(&mut self, key: &Key) -> bool {
        let is_set_aside = matches!(self.held.get(key), Some(Hold::SetAside(_)));
        if is_set_aside {
            self.held.remove(key);
        }
        is_set_aside
    }

    /// Queues a key that writes too much, and holds it back for at least `wait`, with back-off.
    pub fn throttle(&mut self, key: Key, wait: Duration, now: Instant) {
        let until = now + wait.max(self.retry_delay(&key));
        self.held.insert(key.clone(), Hold::Throttled(until));
        self.add(key, until, "throttled");
    }

    /// Holds a key back for good.
    pub fn stop(&mut self, key: Key) {
        self.held.insert(key, Hold::Stopped);
    }

    /// Resets the back-off of a key after a success.
    pub fn succeeded(&mut self, key: &Key) {
        self.failures.remove(key);
        self.held.remove(key);
    }

    /// Returns the number of failures in a row.
    pub fn failures(&self, key: &Key) -> u32 {
        self.failures.get(key).copied().unwrap_or_default()
    }

    pub fn is_held(&self, key: &Key) -> bool {
        self.held.contains_key(key)
    }

    pub fn next_due(&self) -> Option<Instant> {
        self.order.first().map(|(due, ..)| *due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_once_and_the_earlier_time_counts() {
        let (mut keys, now) = (WorkQueue::default(), Instant::now());
        let key = Key::new("pods", "default", "a");
        keys.add(key.clone(), now + Duration::from_secs(5), "retry");
        keys.add(key.clone(), now, "changed");
        keys.add(key.clone(), now + Duration::from_secs(9), "requeue");
        keys.add(
            Key::new("pods", "default", "later"),
            now + Duration::from_secs(9),
            "requeue",
        );
        let second = Duration::from_secs(1);
        assert_eq!(Vec::from_iter(keys.waits(now + second)), [second]);
        assert_eq!(keys.take(9, now), [(key, "changed")]);
        assert_eq!(keys.next_due(), Some(now + Duration::from_secs(9)));
    }

    #[test]
    fn failing_keys_come_ever_later() {
        let (mut keys, now) = (WorkQueue::default(), Instant::now());
        let key = Key::new("pods", "default", "a");
        let mut last = now;
        for _ in 0..20 {
            keys.failed(key.clone(), now);
            let due = keys.next_due().unwrap();
            assert!(due > last || due == now + MAX_RETRY_DELAY);
            last = due;
            keys.take(1, due);
        }
        keys.succeeded(&key);
        keys.failed(key, now);
        assert_eq!(keys.next_due(), Some(now + MIN_RETRY_DELAY));
    }

    #[test]
    fn a_key_that_was_set_aside_waits_for_a_change_of_its_object() {
        let (mut keys, now) = (WorkQueue::default(), Instant::now());
        let key = Key::new("pods", "default", "a");
        keys.set_aside(key.clone(), now);
        assert_eq!(keys.next_due(), None);
        // Something else has changed.
        keys.add(key.clone(), now, "changed");
        assert_eq!(keys.next_due(), Some(now + SET_ASIDE_DELAY));
        assert!(keys.release(&key) && !keys.release(&key));
        keys.add(key.clone(), now, "changed");
        assert_eq!(keys.take(1, now), [(key, "changed")]);
    }

    #[test]
    fn a_key_that_writes_too_much_is_held_back_whatever_changes() {
        let (mut keys, now) = (WorkQueue::default(), Instant::now());
        let key = Key::new("pods", "default", "a");
        let second = Duration::from_secs(1);
        keys.throttle(key.clone(), second, now);
        assert!(!keys.release(&key));
        keys.add(key.clone(), now, "changed");
        assert_eq!(keys.next_due(), Some(now + second));
        assert_eq!(keys.take(1, now + second), [(key.clone(), "throttled")]);
        keys.stop(key.clone());
        keys.refill(vec![key.clone(), Key::new("pods", "default", "b")], now);
        assert_eq!(keys.take(9, now), [(Key::new("pods", "default", "b"), "resync")]);
    }
}
