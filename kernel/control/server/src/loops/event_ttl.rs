//! Deletes old events.
use sampan_api::{Object, Operation, Plan, Selection, Write, plan::Deletion, time::Timestamp};
use sampan_replica::{ReplicaHandle, leads};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Deletions in one entry of the log.
const MAX_BATCH: usize = 500;

/// Deletes events that were not updated for `keep`, or that a wrong clock has put as far into the future, while this member
/// leads, until the server closes.
pub async fn delete_expired_events(replica: ReplicaHandle, keep: Duration, closing: CancellationToken) {
    let pause = (keep / 60).clamp(Duration::from_millis(100), Duration::from_secs(60));
    let mut leadership = replica.leadership();
    while closing.run_until_cancelled(tokio::time::sleep(pause)).await.is_some() {
        let Some(Some(term)) = closing.run_until_cancelled(leads(&mut leadership)).await else {
            return;
        };
        if let Err(error) = forget(&replica, term, keep).await {
            tracing::debug!(%error, "old events could not be deleted");
        }
    }
}

async fn forget(replica: &ReplicaHandle, term: u64, keep: Duration) -> Result<(), sampan_api::ApiError> {
    let keep = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
    let now = replica.now_millis();
    let old: Vec<Plan> = {
        let state = replica.snapshot();
        let selection = Selection::of("events");
        let old = state
            .list(&selection)
            .filter(|(_, event)| last_updated(event, now).abs_diff(now) > keep);
        old.map(|(key, event)| {
            let deletion = Deletion {
                final_: true,
                ..Deletion::default()
            };
            Write::new(key, Operation::Delete(deletion))
                .expecting(event.metadata.resource_version)
                .into()
        })
        .collect()
    };
    for batch in old.chunks(MAX_BATCH) {
        replica.commit_in(term, batch.to_vec()).await?;
    }
    Ok(())
}

/// The time of the last update, in milliseconds of Unix time.
fn last_updated(event: &Object, now: u64) -> u64 {
    let made = event.metadata.creation_timestamp.map_or(0, Timestamp::as_millis);
    let last = event.field::<Option<Timestamp>>("lastTimestamp").ok().flatten();
    // The clock that stamped it may have been ahead; the event must still expire.
    last.map_or(made, |last| last.as_millis().clamp(made, now.max(made)))
}
