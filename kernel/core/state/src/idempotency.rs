//! Results of commands with an idempotency key, stored so that a command that is sent twice is applied once. Retries
//! come within seconds: results that are much older, or too many, are dropped, by all replicas alike.
//!
//! Keeps the invariant S12 of `docs/internals/state.md`.
use crate::{Committed, Event, Snapshot};
use imbl::{HashMap, Vector};
use sampan_api::{ApiError, Cause, Key, Revision};
use sha2::{Digest, Sha256};
use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

/// Maximum number of stored results: some seconds of the busiest cluster.
const MAX_ENTRIES: usize = 1 << 18;

/// Maximum weight of the stored results, in bytes.
const MAX_BYTES: u64 = 64 << 20;

/// Lifetime of a stored result, in milliseconds of the state's time.
const TTL_MS: u64 = 10 * 60 * 1000;

/// The result of each plan, without the objects, which are in the state.
pub type Results = Arc<[Result<Committed, ApiError>]>;

/// The stored results by the digest of their key; cloning it is cheap.
///
/// `given` lists the digests in `known`, and `bytes` is the total weight of the results in `known`.
#[derive(Clone, Default)]
pub struct IdempotencyCache {
    known: HashMap<u128, Results>,
    /// The time and digest of each result, oldest first.
    given: Vector<(u64, u128)>,
    /// The weight of all results.
    bytes: u64,
}

impl IdempotencyCache {
    /// Returns the results stored for a key, with the objects as each plan left them. A result has no objects if the history
    /// no longer tells one of them.
    pub fn lookup(&self, key: &str, state: &Snapshot) -> Option<Vec<Result<Committed, ApiError>>> {
        let results = self.known.get(&digest(key))?;
        let first = results.iter().flatten().next().map_or(0, |first| first.revision);
        let changes = LazyCell::new(|| changes_by_key(state, first));
        let object_at = |key: &Key, revision: Revision| match state.get(key) {
            Some(object) if object.metadata.resource_version <= revision => Some(Some(object)),
            _ if revision < state.compacted() => None,
            _ => {
                let next = changes
                    .get(key)
                    .into_iter()
                    .flatten()
                    .find(|event| event.revision > revision);
                Some(next.and_then(|event| event.previous.clone()))
            }
        };
        let with_objects = |result: &Result<Committed, ApiError>| {
            let committed = result.as_ref().map_err(ApiError::clone)?;
            let objects = committed.keys.iter().map(|key| object_at(key, committed.revision));
            Ok(Committed {
                objects: objects.collect::<Option<_>>().unwrap_or_default(),
                ..committed.clone()
            })
        };
        Some(results.iter().map(with_objects).collect())
    }

    /// Stores the results for a key, and drops those that are too old or too many.
    pub fn remember(&mut self, key: &str, now_ms: u64, results: &[Result<Committed, ApiError>]) {
        let without_objects = |result: &Result<Committed, ApiError>| {
            let committed = result.as_ref().map_err(ApiError::clone)?;
            Ok(Committed {
                revision: committed.revision,
                keys: committed.keys.clone(),
                objects: Vec::new(),
            })
        };
        self.insert(now_ms, digest(key), results.iter().map(without_objects).collect());
        while self
            .given
            .front()
            .is_some_and(|(at, _)| self.given.len() > MAX_ENTRIES || at.saturating_add(TTL_MS) < now_ms)
        {
            self.drop_oldest();
        }
    }

    /// Drops the oldest results until the others fit into [`MAX_BYTES`]. The newest stays.
    pub fn trim_to_size(&mut self) {
        while self.bytes > MAX_BYTES && self.given.len() > 1 {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        let oldest = self.given.pop_front().and_then(|(_, key)| self.known.remove(&key));
        self.bytes -= oldest.as_ref().map_or(0, weight);
    }

    /// Adds results as a checkpoint has them.
    pub fn insert(&mut self, at_ms: u64, digest: u128, results: Results) {
        self.bytes += weight(&results);
        self.bytes -= self.known.insert(digest, results).as_ref().map_or(0, weight);
        self.given.push_back((at_ms, digest));
    }

    /// Returns the time, the digest of the key and the results of each command, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (u64, u128, &Results)> {
        let answer = |(at, key): &(u64, u128)| Some((*at, *key, self.known.get(key)?));
        self.given.iter().filter_map(answer)
    }
}

/// Returns the kept events after a revision, oldest first for each key.
fn changes_by_key(state: &Snapshot, after: Revision) -> BTreeMap<Key, Vec<Arc<Event>>> {
    let mut changes = BTreeMap::<_, Vec<_>>::new();
    for event in state.since(after.max(state.compacted())).unwrap_or_default() {
        changes.entry(event.key.clone()).or_default().push(event);
    }
    changes
}

/// Returns the approximate size of results. It decides whether a command is applied again, so a change of this formula needs a
/// feature level.
fn weight(results: &Results) -> u64 {
    let of_key = |key: &Key| 64 + key.namespace.len() + key.name.len();
    let of_cause = |cause: &Cause| 48 + cause.field.len() + cause.message.len();
    let of_result = |result: &Result<Committed, ApiError>| match result {
        Ok(committed) => committed.keys.iter().map(of_key).sum::<usize>(),
        Err(error) => error.message.len() + error.causes.iter().map(of_cause).sum::<usize>(),
    };
    64 + results.iter().map(|result| 64 + of_result(result) as u64).sum::<u64>()
}

/// Half of a SHA-256 is enough to tell keys apart, even keys chosen to collide.
fn digest(key: &str) -> u128 {
    let bytes: [u8; 32] = Sha256::digest(key).into();
    bytes[..16]
        .iter()
        .fold(0, |digest, byte| digest << 8 | u128::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(revision: u64) -> Vec<Result<Committed, ApiError>> {
        vec![Ok(Committed {
            revision,
            keys: Vec::new(),
            objects: Vec::new(),
        })]
    }

    #[test]
    fn large_results_are_forgotten_by_their_size() {
        let (mut answers, state) = (IdempotencyCache::default(), Snapshot::default());
        let large = [Err(ApiError::internal("x".repeat((1 << 20) - 128)))];
        for number in 0..70 {
            answers.remember(&number.to_string(), 1000, &large);
            answers.trim_to_size();
        }
        assert_eq!((answers.known.len(), answers.bytes), (64, MAX_BYTES));
        assert!(answers.lookup("5", &state).is_none() && answers.lookup("6", &state).is_some());
    }

    #[test]
    fn the_oldest_are_forgotten_first() {
        let (mut answers, state) = (IdempotencyCache::default(), Snapshot::default());
        for number in 0..MAX_ENTRIES as u64 + 2 {
            answers.remember(&number.to_string(), 1000, &answer(number));
        }
        assert_eq!((answers.lookup("0", &state), answers.lookup("1", &state)), (None, None));
        assert_eq!(answers.lookup("2", &state), Some(answer(2)));
        answers.remember("late", 1000 + TTL_MS, &answer(7));
        assert_eq!(answers.lookup("2", &state), None, "one more came");
        assert!(answers.lookup("100", &state).is_some(), "not older than it may be");
        answers.remember("later", 1001 + TTL_MS, &answer(8));
        assert_eq!(answers.known.len(), 2);
    }
}
