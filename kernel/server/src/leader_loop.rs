//! Runs a function of the state on the leader after each relevant change, and commits the plans that it returns.
use crate::replica::{ReplicaHandle, leads};
use sampan_api::{ApiError, Plan};
use sampan_state::{Event, Snapshot};
use std::{convert::Infallible, time::Duration};
use tokio_util::sync::CancellationToken;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Plans in one entry of the log.
const MAX_BATCH: usize = 500;

/// A loop that the leader runs.
pub struct LeaderLoop<P = fn(&Snapshot) -> Result<Vec<Plan>, ApiError>> {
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

impl<P: Fn(&Snapshot) -> Result<Vec<Plan>, ApiError>> LeaderLoop<P> {
    /// Runs whenever this member leads, until the server closes.
    pub async fn run(self, replica: ReplicaHandle, closing: CancellationToken) {
        let mut leadership = replica.leadership();
        let terms = async {
            while let Some(term) = leads(&mut leadership).await {
                let lost = async { drop(leadership.wait_for(|now| *now != Some(term)).await) };
                tokio::select! {
                    () = lost => {}
                    Err(error) = self.lead(&replica, term) => {
                        tracing::debug!(name = self.name, %error, "a loop of the leader failed, and starts again");
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            }
        };
        closing.run_until_cancelled(terms).await;
    }

    async fn lead(&self, replica: &ReplicaHandle, term: u64) -> Result<Infallible, ApiError> {
        let resources = self.resources.iter().map(ToString::to_string).collect();
        let mut changes = replica.watch_only(replica.snapshot().revision(), resources)?;
        loop {
            let plans = (self.plans)(&replica.snapshot())?;
            let mut results = Vec::new();
            for batch in plans.chunks(MAX_BATCH) {
                results.extend(replica.commit_in(term, batch.to_vec()).await?);
            }
            drop(plans);
            results.into_iter().try_for_each(|result| result.map(drop))?;
            let missed = || ApiError::unavailable("changes of the state were missed");
            loop {
                let batch = changes.next().await.ok_or_else(missed)?;
                if batch.events.iter().any(|event| (self.is_relevant)(event)) {
                    break;
                }
            }
            tokio::time::sleep(self.debounce).await;
        }
    }
}
