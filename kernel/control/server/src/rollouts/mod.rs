//! Collects how the pods of rollouts on trial answer. The nodes report to the leader, which keeps the counts only in memory. The
//! controller `deployment` reads them, and decides.
mod log_line;
mod service;
mod store;

pub use service::Rollouts;
pub use store::TrialStore;

use crate::node_clients::NodeClients;
use sampan_api::ApiError;
use sampan_replica::leader_loop::while_leading;
use sampan_state::EventKind;
use std::{convert::Infallible, sync::Arc};
use store::{REPLICA_SETS, trial_of};
use tokio_util::sync::CancellationToken;

/// Forgets the trials that end, and reads a log of those that are stopped, whenever this member leads.
pub async fn follow(store: Arc<TrialStore>, nodes: Arc<NodeClients>, closing: CancellationToken) {
    while_leading("rollouts", &nodes.replica, &closing, |_| lead(&store, &nodes)).await;
}

async fn lead(store: &Arc<TrialStore>, nodes: &Arc<NodeClients>) -> Result<Infallible, ApiError> {
    let replica = &nodes.replica;
    let mut changes = replica.watch_only(replica.snapshot().revision(), vec![REPLICA_SETS.to_owned()])?;
    store.forget_ended(&replica.snapshot());

    while let Some(batch) = changes.next().await {
        for event in &batch.events {
            let before = event.previous.as_deref().and_then(trial_of);
            let Some(trial) = trial_of(&event.object).filter(|_| event.kind != EventKind::Deleted) else {
                store.forget(&event.key);
                continue;
            };

            if trial.stopped.is_some() && before.is_some_and(|before| before.stopped.is_none()) {
                let store = store.clone();
                let nodes = nodes.clone();
                let event = event.clone();
                sampan_tasks::spawn(async move {
                    let failed = store.evidence(&event.key, trial.id).failed_request;
                    let line = log_line::read(&event.object, failed.map(|failed| failed.backend), &nodes).await;
                    store.set_log_line(&event.key, trial.id, &line.unwrap_or_default());
                });
            }
        }
    }
    Err(ApiError::unavailable("changes of the state were missed"))
}
