//! Reports in `status.auditProblem` of a server's Member why its audit log cannot be written.
use parking_lot::Mutex;
use sampan_api::{Operation, Write};
use sampan_replica::{ReplicaHandle, peers};
use sampan_state::features::{self, Feature};
use serde_json::json;
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Time between two reports, so that a disk that fails now and then causes few writes.
const INTERVAL: Duration = Duration::from_secs(3);

/// Why the last line was not written.
#[derive(Clone, Default)]
pub struct AuditStatus(pub(super) Arc<Mutex<Option<String>>>);

impl AuditStatus {
    /// Runs until the server closes. A server without an audit log needs it too, to remove an earlier problem.
    pub async fn report(self, replica: ReplicaHandle, closing: CancellationToken) {
        while closing
            .run_until_cancelled(tokio::time::sleep(INTERVAL))
            .await
            .is_some()
        {
            let Some(write) = self.update(&replica) else { continue };
            if let Some(Err(error)) = closing.run_until_cancelled(replica.commit_one(write.into())).await {
                tracing::debug!(%error, "cannot report the state of the audit log now");
            }
        }
    }

    fn update(&self, replica: &ReplicaHandle) -> Option<Write> {
        let (state, problem) = (replica.snapshot(), self.0.lock().clone());
        let (key, member) = peers::member(&state, replica.status().member)?;
        let has_changed = member.field_value("status")["auditProblem"].as_str() != problem.as_deref();
        // Servers below the level of that feature do not know the field.
        (has_changed && features::enabled(&state, Feature::Keys)).then(|| {
            Write::new(
                key,
                Operation::MergeStatus(json!({"status": {"auditProblem": problem}})),
            )
        })
    }
}
