//! `status.history`: the earlier recommendations and changes that stabilization windows and scaling policies count.
//!
//! A recommendation is stored with the time at which another one replaced it, so a steady load causes no writes.
use crate::formats::{StoredEntry, StoredHistory, millis};
use sampan_sdk::{Value, serde_json::json};

/// An entry that is further in the future comes from a wrong clock.
const MAX_CLOCK_SKEW_MS: u64 = 60_000;

/// A number of replicas and a time.
type Entry = (i64, u64);

pub struct History {
    recommended: Option<i64>,
    /// Earlier recommendations, each with the time at which it was last replaced.
    replaced: Vec<Entry>,
    /// Replicas that were added, or removed if negative; the oldest first.
    changes: Vec<Entry>,
    /// When the status was last written.
    pub written_ms: u64,
}

impl History {
    pub fn from_json(json: &Value) -> Self {
        let stored = StoredHistory::new(json);
        let entry = |entry: StoredEntry<'_>| Some((entry.replicas()?, u64::try_from(entry.at_ms()?).ok()?));
        History {
            recommended: stored.recommended(),
            replaced: stored.replaced().iter().filter_map(entry).collect(),
            changes: stored.changes().iter().filter_map(entry).collect(),
            written_ms: millis(stored.written_ms()),
        }
    }

    pub fn to_json(&self) -> Value {
        let entry = |(replicas, at_ms): &Entry| json!({"replicas": replicas, "atMs": at_ms});
        let entries = |list: &[Entry]| (!list.is_empty()).then(|| list.iter().map(entry).collect::<Value>());
        json!({"recommended": self.recommended, "replaced": entries(&self.replaced), "changes": entries(&self.changes),
            "writtenMs": self.written_ms})
    }

    /// Records a recommendation. Before the first one, the current replicas count as recommended.
    pub fn record_recommendation(&mut self, replicas: i64, current: i64, at_ms: u64) {
        let before = self.recommended.replace(replicas).unwrap_or(current);
        if before != replicas {
            self.replaced.retain(|(earlier, _)| *earlier != replicas);
            self.replaced.push((before, at_ms));
        }
    }

    /// Forgets the latest recommendation, so that the replicas count as recommended when the next one is recorded.
    pub fn forget_recommendation(&mut self) {
        self.recommended = None;
    }

    pub fn record_change(&mut self, added: i64, at_ms: u64) {
        self.changes.push((added, at_ms));
    }

    /// Returns the recommendations that were replaced after a time.
    pub fn recommendations_after(&self, start_ms: u64) -> impl Iterator<Item = i64> {
        after(&self.replaced, start_ms)
    }

    /// Returns the replicas that were added after a time, less those removed.
    pub fn added_after(&self, start_ms: u64) -> i64 {
        after(&self.changes, start_ms).sum()
    }

    pub fn last_change_ms(&self) -> u64 {
        self.changes.last().map_or(0, |(_, at_ms)| *at_ms)
    }

    /// Removes the entries that a clock which was ahead has stamped. They would hold the replicas until their time.
    pub fn without_future(mut self, now_ms: u64) -> Self {
        let is_past = |at_ms: u64| at_ms <= now_ms + MAX_CLOCK_SKEW_MS;
        self.replaced.retain(|(_, at_ms)| is_past(*at_ms));
        self.changes.retain(|(_, at_ms)| is_past(*at_ms));
        if !is_past(self.written_ms) {
            self.written_ms = 0;
        }
        self
    }

    /// Removes the entries up to a time.
    pub fn expire(&mut self, until_ms: u64) {
        self.replaced.retain(|(_, at_ms)| *at_ms > until_ms);
        self.changes.retain(|(_, at_ms)| *at_ms > until_ms);
    }
}

fn after(entries: &[Entry], start_ms: u64) -> impl Iterator<Item = i64> {
    let recent = entries.iter().filter(move |(_, at_ms)| *at_ms > start_ms);
    recent.map(|(replicas, _)| *replicas)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_of_a_clock_that_was_ahead_do_not_count() {
        let entries = json!([{"replicas": 2, "atMs": 1000}, {"replicas": 9, "atMs": 7_200_000}]);
        let stored = json!({"replaced": entries, "changes": entries, "writtenMs": 7_200_000});
        let history = History::from_json(&stored).without_future(2000);
        assert_eq!(Vec::from_iter(history.recommendations_after(0)), [2]);
        assert_eq!((history.last_change_ms(), history.written_ms), (1000, 0));
    }
}
