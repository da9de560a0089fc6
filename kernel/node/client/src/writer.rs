//! Writes statuses, deletions and events to the control plane, in batches.
//!
//! A batch is sent as soon as something urgent is pending and no other batch is in flight; later writes go with the
//! next one. Of a pod's statuses only the latest is sent. While the control plane is unreachable, or refuses
//! the writes, only events may be lost.
use crate::{
    Backoff, ControlPlane, NodeEvent,
    events::EventCorrelator,
    pending_writes::{PendingWrite, PendingWrites, Report},
    pod_status::{self, OwnRevisions},
};
use sampan_api::{Key, Object, Plan, Reason};
use sampan_tasks::supervision::spawn_loop;
use std::time::Duration;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::Instant,
};

/// Longest delay of a status that is not urgent, so that others join its batch. Most pods start within it: their
/// pending status is then never written, and delays neither their start nor their next status.
const STATUS_BATCH_DELAY: Duration = Duration::from_millis(50);
/// Longest delay of an event: no decision depends on events.
const EVENT_BATCH_DELAY: Duration = Duration::from_millis(150);
/// Delay before a refused write is sent again. It is the period in which a kubelet repeats its statuses.
const RETRY_DELAY: Duration = Duration::from_secs(10);

enum WriteRequest {
    Status {
        key: Key,
        object: Box<Object>,
        urgent: bool,
    },
    Delete {
        key: Key,
        uid: String,
    },
    Event(Box<NodeEvent>),
    Flush(oneshot::Sender<()>),
}

/// Queues writes without blocking.
#[derive(Clone)]
pub struct BatchWriter {
    requests: mpsc::UnboundedSender<WriteRequest>,
    /// The agent writes these with the status of its Node.
    pub failures: crate::Failures,
}

impl BatchWriter {
    /// Starts the task that sends the writes. It ends after the last clone is dropped; writes that have not been sent
    /// by then are lost, see [`BatchWriter::flush`].
    pub fn start(plane: ControlPlane, node: &str, salt: u64) -> Self {
        let (requests, receiver) = mpsc::unbounded_channel();
        spawn_loop(BatchWriterTask::new(plane, EventCorrelator::new(node, salt), receiver).run());
        BatchWriter {
            requests,
            failures: crate::Failures::default(),
        }
    }

    /// Queues a pod's status. `object` has the pod's uid, its whole status, and the revision of the pod that this status
    /// was made from.
    pub fn status(&self, key: Key, object: Object, urgent: bool) {
        let _ = self.requests.send(WriteRequest::Status {
            key,
            object: Box::new(object),
            urgent,
        });
    }

    /// Queues the final deletion of a pod that has ended.
    pub fn delete(&self, key: Key, uid: &str) {
        let _ = self.requests.send(WriteRequest::Delete {
            key,
            uid: uid.to_owned(),
        });
    }

    pub fn event(&self, event: NodeEvent) {
        let _ = self.requests.send(WriteRequest::Event(Box::new(event)));
    }

    /// Waits until all writes queued so far were sent, for at most `timeout`.
    pub async fn flush(&self, timeout: Duration) {
        let (done, wait) = oneshot::channel();
        let _ = self.requests.send(WriteRequest::Flush(done));
        let _ = tokio::time::timeout(timeout, wait).await;
    }
}

struct BatchWriterTask {
    plane: ControlPlane,
    correlator: EventCorrelator,
    receiver: mpsc::UnboundedReceiver<WriteRequest>,
    pending: PendingWrites,
    own: OwnRevisions,
    /// When the next batch is sent.
    due: Option<Instant>,
    /// When the refused writes are queued again.
    retry: Option<Instant>,
    flushes: Vec<oneshot::Sender<()>>,
}

impl BatchWriterTask {
    fn new(plane: ControlPlane, correlator: EventCorrelator, receiver: mpsc::UnboundedReceiver<WriteRequest>) -> Self {
        BatchWriterTask {
            plane,
            correlator,
            receiver,
            pending: PendingWrites::default(),
            own: OwnRevisions::default(),
            due: None,
            retry: None,
            flushes: Vec::new(),
        }
    }

    async fn run(mut self) {
        let mut backoff = Backoff::default();
        loop {
            if self.retry.take_if(|retry| *retry <= Instant::now()).is_some() {
                let refused = self.pending.take_refused();
                self.requeue(refused).await;
                self.due_in(Duration::ZERO);
            }

            // Due writes are sent without a timer, which would add a millisecond.
            if self.due.is_some_and(|due| due <= Instant::now()) {
                while let Ok(request) = self.receiver.try_recv() {
                    self.take(request);
                }
                if self.send().await {
                    backoff.reset();
                } else if self.receiver.is_closed() {
                    return;
                } else {
                    backoff.wait().await;
                }
                continue;
            }

            let due = self.due.into_iter().chain(self.retry).min();
            let due = due.unwrap_or_else(|| Instant::now() + Duration::from_secs(3600));
            tokio::select! {
                () = tokio::time::sleep_until(due) => {}
                request = self.receiver.recv() => match request {
                    Some(request) => self.take(request),
                    None => return,
                },
            }
        }
    }

    /// Sends the next batch after this delay at the latest.
    fn due_in(&mut self, delay: Duration) {
        let at = Instant::now() + delay;
        self.due = Some(self.due.map_or(at, |earlier| earlier.min(at)));
    }

    fn take(&mut self, request: WriteRequest) {
        match request {
            WriteRequest::Status { key, object, urgent } => {
                self.due_in(if urgent { Duration::ZERO } else { STATUS_BATCH_DELAY });
                self.pending.add_status(key, object);
            }
            WriteRequest::Delete { key, uid } => {
                self.due_in(Duration::ZERO);
                self.pending.add_deletion(key, uid);
            }
            WriteRequest::Event(event) => {
                self.due_in(EVENT_BATCH_DELAY);
                self.pending.add_event(*event);
            }
            WriteRequest::Flush(done) => {
                self.due_in(Duration::ZERO);
                self.flushes.push(done);
            }
        }
    }

    /// Sends one batch. Returns whether the control plane answered.
    async fn send(&mut self) -> bool {
        let mut batch = self.pending.take_batch();
        if batch.is_empty() {
            self.due = None;
            for done in self.flushes.drain(..) {
                let _ = done.send(());
            }
            return true;
        }
        let plans: Vec<Plan> = batch
            .iter_mut()
            .map(|write| write.plan(&self.own, &mut self.correlator))
            .collect();
        let connection = self.plane.connection();
        let results = match self
            .plane
            .on_connection(connection, self.plane.commit_revisions(&plans))
            .await
        {
            Ok(results) => results,
            Err(error) => {
                tracing::warn!(%error, "statuses and events could not be written to the control plane: trying again");
                self.plane.failed(connection, &error);
                self.pending.put_back(batch);
                self.due = Some(Instant::now());
                return false;
            }
        };
        let mut outdated = Vec::new();
        for (write, result) in batch.into_iter().zip(results) {
            match (write, result) {
                (PendingWrite::Status(_, status), Ok(revision)) => self.own.committed(&status, revision),
                (PendingWrite::Status(key, status), Err(error)) if error.reason == Reason::Conflict => {
                    self.own.forget(&status.metadata.uid);
                    outdated.push(Report {
                        key,
                        uid: status.metadata.uid.clone(),
                        status: Some(status),
                        is_deleted: false,
                        warning: None,
                    });
                }
                (PendingWrite::Deletion(_, uid), Ok(_)) => self.own.forget(&uid),
                (PendingWrite::Event(_), Ok(_)) => {}
                (write, Err(error)) => self.pending.rejected(write, &error, &mut self.correlator),
            }
        }

        let has_answered = self.requeue(outdated).await;
        if self.pending.has_refused() {
            self.retry.get_or_insert_with(|| Instant::now() + RETRY_DELAY);
        }
        self.due = None;
        if !self.pending.is_empty() || !self.flushes.is_empty() {
            self.due_in(Duration::ZERO);
        }
        has_answered
    }

    /// Reads the pods of these reports, and queues the writes again if they still exist. Returns whether the control plane answered.
    async fn requeue(&mut self, reports: Vec<Report>) -> bool {
        let mut reads = JoinSet::new();
        for report in reports {
            let plane = self.plane.clone();
            reads.spawn(async move { (plane.get(&report.key).await, report) });
        }

        let mut has_answered = true;
        for (read, mut report) in reads.join_all().await {
            match read {
                Ok(Some(stored)) if stored.metadata.uid == report.uid => {
                    if let Some(status) = &mut report.status {
                        pod_status::rebase(status, &stored);
                    }
                }
                // The pod was deleted, or replaced by another of the same name, which may be another node's.
                Ok(_) => continue,
                Err(error) if error.reason == Reason::Forbidden => continue,
                Err(_) => {
                    has_answered = false;
                    report.warning = None;
                }
            }
            self.pending.add_report(report);
        }
        has_answered
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unreachable_plane::unreachable_plane;

    #[tokio::test]
    async fn the_task_ends_with_its_writers_although_the_control_plane_is_unreachable() {
        let (requests, receiver) = mpsc::unbounded_channel();
        let writer = BatchWriter {
            requests,
            failures: crate::Failures::default(),
        };
        writer.delete(Key::new("pods", "default", "web"), "u1");
        drop(writer);
        let task = BatchWriterTask::new(unreachable_plane(), EventCorrelator::new("n1", 7), receiver);
        let ended = tokio::time::timeout(Duration::from_secs(10), task.run()).await;
        assert!(ended.is_ok(), "it still tries to send the deletion");
    }
}
