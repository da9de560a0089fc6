//! Runs a function of the state on the leader after each relevant change, and commits the plans that it returns.
use crate::{IDLE_WAKE_UPS, ReplicaHandle, leads, origin};
use sampan_api::{ApiError, Key, Object, Plan, Reason, Revision, Selection, views::ClusterStatus};
use sampan_state::{Event, Snapshot, features};
use std::{
    collections::BTreeSet,
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio_util::sync::CancellationToken;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Longest delay before a plan that was forbidden is tried again.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Plans in one entry of the log.
const MAX_BATCH: usize = 500;

/// The objects with relevant changes since the state was last in order.
pub enum Changed {
    /// Any object may have changed.
    All,
    Keys(BTreeSet<Key>),
}

impl Changed {
    pub fn is_empty(&self) -> bool {
        matches!(self, Changed::Keys(keys) if keys.is_empty())
    }

    /// Returns the existing objects of a resource that have changed.
    pub fn objects(&self, resource: &str, state: &Snapshot) -> Vec<(Key, Arc<Object>)> {
        let Changed::Keys(keys) = self else {
            return state.list(&Selection::of(resource)).collect();
        };
        let own = keys.iter().filter(|key| *key.resource == *resource);
        own.filter_map(|key| Some((key.clone(), state.get(key)?))).collect()
    }
}

/// A loop that the leader runs.
pub struct LeaderLoop<P = fn(&Snapshot, &Changed) -> Result<Vec<Plan>, ApiError>> {
    /// Name for the log.
    pub name: &'static str,
    /// The resources whose changes `is_relevant` is asked about.
    pub resources: &'static [&'static str],
    pub is_relevant: fn(&Event) -> bool,
    /// Time after a change in which further changes are gathered.
    pub debounce: Duration,
    /// Returns the plans that bring a state in order; none if it is.
    pub plans: P,
}

/// Runs a task in each term in which this member leads, until the server closes. After an error it starts again.
pub async fn while_leading<F: Future<Output = Result<Infallible, ApiError>>>(
    name: &str,
    replica: &ReplicaHandle,
    closing: &CancellationToken,
    lead: impl Fn(u64) -> F,
) {
    let mut leadership = replica.leadership();
    let terms = async {
        while let Some(term) = leads(&mut leadership).await {
            let lost = async { drop(leadership.wait_for(|now| *now != Some(term)).await) };
            tokio::select! {
                () = lost => {}
                Err(error) = lead(term) => {
                    tracing::debug!(name, %error, "a loop of the leader failed, and starts again");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    };
    let terms = origin::scope(origin::of_component(name), terms);
    closing.run_until_cancelled(terms).await;
}

impl<P: Fn(&Snapshot, &Changed) -> Result<Vec<Plan>, ApiError>> LeaderLoop<P> {
    /// Runs whenever this member leads, until the server closes.
    pub async fn run(self, replica: ReplicaHandle, closing: CancellationToken) {
        while_leading(self.name, &replica, &closing, |term| self.lead(&replica, term)).await;
    }

    /// Returns the relevant changes after a revision. A new feature level concerns all objects.
    pub fn changed(&self, since: Option<Revision>, state: &Snapshot) -> Changed {
        let Some(events) = since.and_then(|revision| state.since(revision).ok()) else {
            return Changed::All;
        };
        let watched = events
            .iter()
            .filter(|event| self.resources.contains(&&*event.key.resource));
        let relevant = watched.filter(|event| self.reacts_to(event));
        let keys: BTreeSet<Key> = relevant.map(|event| event.key.clone()).collect();
        if keys.iter().any(|key| key.resource == features::RESOURCE) {
            return Changed::All;
        }
        Changed::Keys(keys)
    }

    fn reacts_to(&self, event: &Event) -> bool {
        (self.is_relevant)(event) && !only_counts_join(event)
    }

    async fn lead(&self, replica: &ReplicaHandle, term: u64) -> Result<Infallible, ApiError> {
        let resources = self.resources.iter().map(ToString::to_string).collect();
        let mut changes = replica.watch_only(replica.snapshot().revision(), resources)?;
        let mut backoff = sampan_tasks::backoff::Backoff::new(RETRY_DELAY, MAX_RETRY_DELAY);
        let mut in_order = None;
        loop {
            let (planned, plans) = {
                let state = replica.snapshot();
                (state.revision(), (self.plans)(&state, &self.changed(in_order, &state))?)
            };
            let mut results = Vec::new();
            for batch in plans.chunks(MAX_BATCH) {
                results.extend(replica.commit_in(term, batch.to_vec()).await?);
            }
            drop(plans);

            let mut is_forbidden = false;
            for error in results.into_iter().filter_map(Result::err) {
                if error.reason != Reason::Forbidden {
                    return Err(error);
                }
                tracing::debug!(name = self.name, %error, "a plan of the leader is forbidden");
                is_forbidden = true;
            }

            let changed = async {
                let mut wake_ups = IDLE_WAKE_UPS;
                while let Some(batch) = changes.next().await {
                    // The plans have covered the changes up to their revision.
                    let mut newer = batch.events.iter().filter(|event| event.revision > planned);
                    if newer.any(|event| self.reacts_to(event)) {
                        return Ok(());
                    }
                    let pause = wake_ups.reserve(Instant::now());
                    if !pause.is_zero() {
                        tokio::time::sleep(pause).await;
                    }
                }
                Err(ApiError::unavailable("changes of the state were missed"))
            };

            if is_forbidden {
                // A quota may forbid a plan for ever, and each attempt is an entry of the log.
                if let Ok(result) = tokio::time::timeout(backoff.delay(), changed).await {
                    result?;
                } else {
                    backoff.failed();
                }
            } else {
                in_order = Some(planned);
                backoff.reset();
                changed.await?;
            }

            tokio::time::sleep(self.debounce).await;
        }
    }
}

/// Returns whether an event is the write of a join to the Cluster object. It must not make the loops read all their objects.
fn only_counts_join(event: &Event) -> bool {
    let Some(previous) = event
        .previous
        .as_ref()
        .filter(|_| event.key.resource == features::RESOURCE)
    else {
        return false;
    };
    let count_and_rest = |cluster: &Object| {
        let mut status = cluster.field_value("status");
        let fields = status.as_object_mut();
        let count = fields.and_then(|fields| fields.remove(ClusterStatus::JOINED.name));
        (count, status)
    };

    let (count_before, rest_before) = count_and_rest(previous);
    let (count, rest) = count_and_rest(&event.object);
    count != count_before && rest == rest_before
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Operation, Write, kinds};
    use sampan_state::{Command, Store};
    use serde_json::json;

    const LOOP: LeaderLoop = LeaderLoop {
        name: "test",
        resources: &[features::RESOURCE],
        is_relevant: |_| true,
        debounce: Duration::ZERO,
        plans: |_, _| Ok(Vec::new()),
    };

    #[test]
    fn a_join_is_the_only_change_of_the_cluster_object_that_concerns_no_loop() {
        let cluster = Object::new(kinds::of_resource(features::RESOURCE).unwrap(), "", features::NAME);
        let operations = [
            Operation::Create(cluster.with_field("status", &json!({"defaults": false}))),
            Operation::MergeStatus(json!({"status": {"joined": 1}})),
            Operation::MergeStatus(json!({"status": {"joined": 2, "defaults": true}})),
        ];

        let mut store = Store::new("test");
        let mut ignored = Vec::new();
        for (index, operation) in (1..).zip(operations) {
            let command = Command {
                plans: vec![Write::new(features::key(), operation).into()],
                now_ms: index,
                ..Command::default()
            };
            store.apply(index, command);
            assert_eq!(store.snapshot().revision(), index);
            ignored.push(LOOP.changed(Some(index - 1), &store.snapshot()).is_empty());
        }
        assert_eq!(ignored, [false, true, false]);
    }
}
