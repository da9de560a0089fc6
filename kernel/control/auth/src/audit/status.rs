//! Reports in `status.auditProblem` of a server's Member why its audit log cannot be written.
use sampan_api::{Operation, Write, views::MemberStatus};
use sampan_replica::{ReplicaHandle, peers};
use sampan_state::Snapshot;
use serde_json::json;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Time between two reports, so that a disk that fails now and then causes few writes.
const INTERVAL: Duration = Duration::from_secs(3);

/// Why the last line was not written.
#[derive(Clone, Default)]
pub struct AuditStatus(watch::Sender<Option<String>>);

impl AuditStatus {
    pub(super) fn set(&self, problem: Option<String>) {
        if *self.0.borrow() != problem {
            self.0.send_replace(problem);
        }
    }

    /// Runs until the server closes. A server without an audit log needs it too, to remove an earlier problem.
    pub async fn report(self, replica: ReplicaHandle, closing: CancellationToken) {
        let mut problem = self.0.subscribe();
        let reporting = async {
            loop {
                let state = replica.snapshot();
                if let Some(write) = self.update(&state, replica.status().member) {
                    drop(state);
                    if let Err(error) = replica.commit_one(write.into()).await {
                        tracing::debug!(%error, "cannot report the state of the audit log now");
                    }
                } else {
                    tokio::select! {
                        _ = problem.changed() => {}
                        () = replica.changed_since(state, &[peers::RESOURCE]) => {}
                    }
                }
                tokio::time::sleep(INTERVAL).await;
            }
        };
        closing.run_until_cancelled(reporting).await;
    }

    fn update(&self, state: &Snapshot, member: u64) -> Option<Write> {
        let (key, member) = peers::member(state, member)?;
        let problem = self.0.borrow().clone();
        if member.field_value("status")[MemberStatus::AUDIT_PROBLEM].as_str() == problem.as_deref() {
            return None;
        }

        let status = MemberStatus::builder().audit_problem(problem).build();
        Some(Write::new(key, Operation::MergeStatus(json!({"status": status}))))
    }
}
