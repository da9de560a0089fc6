//! The state machine: a deterministic function of commands.
//!
//! Keeps the invariant S2 of `docs/internals/state.md`.
use crate::{
    apply::{Changed, Draft},
    command::{Command, Committed},
    idempotency::IdempotencyCache,
    levels::{OWN_REVISIONS_LEVEL, RETENTION_LEVEL},
    names,
    snapshot::{Cause, Event, EventKind, Snapshot},
};
use data_encoding::HEXLOWER;
use sampan_api::{ApiError, Key, Plan, Revision};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// The result of a command.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// One for each plan.
    pub results: Vec<Result<Committed, ApiError>>,
    pub events: Vec<Arc<Event>>,
}

/// The state machine. Cloning it is cheap: the maps are shared until one changes.
#[derive(Clone)]
pub struct Store {
    pub(crate) cluster: String,
    pub(crate) seed: u64,
    pub(crate) index: u64,
    /// The time of the last command; before the first, the newest creation timestamp of a checkpoint. It does not affect
    /// the state, and may differ between replicas.
    pub(crate) newest_ms: u64,
    pub(crate) state: Snapshot,
    pub(crate) answers: IdempotencyCache,
}

impl Store {
    /// Creates an empty state machine. The cluster's id makes its uids differ from those of other clusters.
    pub fn new(cluster: &str) -> Self {
        Store {
            seed: names::seed(cluster),
            cluster: cluster.to_owned(),
            index: 0,
            newest_ms: 0,
            state: Snapshot::default(),
            answers: IdempotencyCache::default(),
        }
    }

    /// The cluster's id.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the index of the last applied log entry.
    pub fn applied(&self) -> u64 {
        self.index
    }

    pub fn revision(&self) -> Revision {
        self.state.revision
    }

    /// Returns a snapshot of the current state.
    pub fn snapshot(&self) -> Snapshot {
        self.state.clone()
    }

    /// Returns the time of the last command, in milliseconds of Unix time. It is earlier than that of the command before
    /// if the leader has set the time back.
    pub fn newest_time(&self) -> u64 {
        self.newest_ms
    }

    /// Returns the approximate size of the state in bytes.
    pub fn bytes(&self) -> u64 {
        self.state.bytes()
    }

    /// Drops all events.
    pub fn clear_history(&mut self) {
        self.state.clear_history();
    }

    /// Applies the command at a log index. An index that was applied already changes nothing.
    pub fn apply(&mut self, index: u64, command: Command) -> Applied {
        if index <= self.index {
            return Applied::default();
        }
        self.index = index;
        // The entries of an election and of a change of members have no time.
        if command.now_ms > 0 {
            self.newest_ms = command.now_ms;
        }

        let key = &command.idempotency_key;
        if !key.is_empty()
            && let Some(results) = self.answers.lookup(key, &self.state)
        {
            return Applied {
                results,
                events: Vec::new(),
            };
        }

        for blob in command.blobs {
            self.state.keep_blob(blob);
        }
        let bounds_retention = self.state.index.level >= u64::from(RETENTION_LEVEL);
        for digest in &command.forget_blobs {
            // The plugin may have been created after the removal was decided.
            if !(bounds_retention && self.state.plugin_digests().contains(digest)) {
                self.state.forget_blob(digest);
            }
        }

        let before = self.state.revision;
        let mut applied = Applied::default();
        let authors = command.origins.into_iter();
        let mut origins = authors.flat_map(|author| std::iter::repeat_n(author.origin, author.plans));
        for plan in command.plans {
            let cause = Cause {
                time_ms: command.now_ms,
                origin: origins.next().flatten(),
            };
            let result = self.commit(plan, &cause, &mut applied.events);
            applied.results.push(result);
        }

        if command.compact_to > 0 {
            self.state.compact(command.compact_to.min(self.state.revision));
        }
        self.state.trim_history(before);

        if !key.is_empty() {
            self.answers.remember(key, command.now_ms, &applied.results);
            if bounds_retention {
                self.answers.trim_to_size();
            }
        }
        applied
    }

    fn commit(&mut self, plan: Plan, cause: &Cause, events: &mut Vec<Arc<Event>>) -> Result<Committed, ApiError> {
        let revision = self.state.revision + 1;
        let mut draft = Draft::new(&self.state, self.seed, revision, cause.time_ms);
        let mut keys = Vec::with_capacity(plan.writes.len());
        for write in plan.writes {
            keys.push(draft.write(write)?);
        }
        let changes: Vec<Changed> = draft.changes().collect();

        // A client resumes its watch after the revision of an object, so no other object may have that one.
        let step = u64::from(self.state.index.level >= u64::from(OWN_REVISIONS_LEVEL));
        if !changes.is_empty() {
            self.state.revision = revision + step * (changes.len() as u64 - 1);
        }
        let first = events.len();
        for (changed, number) in changes.into_iter().zip(0..) {
            let event = self.change(changed, revision + step * number, cause);
            self.state.record(event.clone());
            events.push(event);
        }
        // Events are sorted by key. A written key without an event is unchanged.
        let events = &events[first..];
        let written = |key: &Key| match events.binary_search_by(|event| event.key.cmp(key)) {
            Ok(at) => (events[at].kind != EventKind::Deleted).then(|| events[at].object.clone()),
            Err(_) => self.state.get(key),
        };
        let objects = keys.iter().map(written).collect();
        Ok(Committed {
            revision: self.state.revision,
            keys,
            objects,
        })
    }

    /// Stores a change, which gives its object `revision`, and returns its event.
    fn change(&mut self, changed: Changed, revision: Revision, cause: &Cause) -> Arc<Event> {
        let Changed { key, before, after } = changed;
        let (kind, object) = match (after, &before) {
            (Some(mut object), None) => {
                object.metadata.resource_version = revision;
                (EventKind::Added, self.state.share_new(&key, object))
            }
            (Some(mut object), Some(before)) => {
                object.metadata.resource_version = revision;
                object.share_with_previous(before);
                (EventKind::Modified, Arc::new(object))
            }
            (None, before) => {
                let mut last = before.as_deref().cloned().unwrap_or_default();
                last.metadata.resource_version = revision;
                (EventKind::Deleted, Arc::new(last))
            }
        };
        self.state
            .put(&key, (kind != EventKind::Deleted).then(|| object.clone()));
        Arc::new(Event {
            kind,
            revision: self.state.revision,
            key,
            object,
            previous: before,
            cause: cause.clone(),
        })
    }

    /// Returns a digest of everything that replicas must agree on.
    pub fn digest(&self) -> String {
        let mut hasher = Sha256::new();
        hasher.update(self.state.revision.to_le_bytes());
        for (key, object) in &self.state.objects {
            hasher.update(key.to_string());
            hasher.update(object.to_json());
        }
        self.state.blobs.keys().for_each(|digest| hasher.update(digest));
        HEXLOWER.encode(&hasher.finalize())
    }
}

impl Snapshot {
    /// Returns the result that a plan would have now. Nothing is changed; uids and generated names are examples.
    pub fn dry_run(&self, plan: &Plan, now_ms: u64) -> Result<Committed, ApiError> {
        self.dry_run_with_state(plan, now_ms).map(|(committed, _)| committed)
    }

    /// Returns the state that a plan would lead to now.
    ///
    /// # Errors
    /// As [`Snapshot::dry_run`].
    pub fn after(&self, plan: &Plan, now_ms: u64) -> Result<Snapshot, ApiError> {
        self.dry_run_with_state(plan, now_ms).map(|(_, state)| state)
    }

    fn dry_run_with_state(&self, plan: &Plan, now_ms: u64) -> Result<(Committed, Snapshot), ApiError> {
        let mut store = Store {
            state: self.clone(),
            ..Store::new("")
        };
        let cause = Cause {
            time_ms: now_ms,
            origin: None,
        };
        let committed = store.commit(plan.clone(), &cause, &mut Vec::new())?;
        Ok((committed, store.state))
    }
}
