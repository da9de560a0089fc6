//! Batches the plans of concurrent tasks: those that are queued during a call share the next one, which saves calls and
//! log entries. Each plan is still atomic and has its own result.
use super::Session;
use crate::failure;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Reason,
    rpc::{self, plan_result::Result as Outcome},
};
use std::{collections::VecDeque, sync::Arc};
use tokio::sync::oneshot;

/// Maximum number of concurrent calls: one is in flight while the next batch is queued.
const MAX_CONCURRENT: usize = 2;

/// Maximum number of plans per call, and their approximate size.
const MAX_BATCH: usize = 500;
const MAX_BATCH_BYTES: usize = 1 << 20;

/// Commits plans for concurrent tasks. Clones share the connection and the queue.
#[derive(Clone)]
pub struct Writer {
    session: Arc<Session>,
    queue: Arc<Mutex<Queue>>,
}

#[derive(Default)]
struct Queue {
    plans: VecDeque<QueuedPlan>,
    /// Number of tasks that send batches.
    senders: usize,
}

struct QueuedPlan {
    plan: rpc::Plan,
    reply: oneshot::Sender<Result<rpc::Committed, ApiError>>,
}

impl Writer {
    pub(super) fn new(session: Session) -> Self {
        Writer {
            session: Arc::new(session),
            queue: Arc::default(),
        }
    }

    /// Commits a plan. The call is retried while no server is available, and takes effect only once.
    ///
    /// # Errors
    /// If the plan is rejected, or the call fails.
    pub async fn commit(&self, plan: rpc::Plan) -> Result<rpc::Committed, ApiError> {
        let (reply, result) = oneshot::channel();
        if self.queue.lock().push(QueuedPlan { plan, reply }) {
            tokio::spawn(self.clone().send_batches());
        }
        result
            .await
            .unwrap_or_else(|_| Err(ApiError::unavailable("the client is shutting down")))
    }

    /// Sends batches until the queue is empty.
    async fn send_batches(self) {
        // Lets other tasks queue their plans for the first call.
        tokio::task::yield_now().await;
        while let Some(batch) = self.next_batch() {
            self.send(batch).await;
        }
    }

    /// Takes the next batch. The lock is released when this returns, before the call.
    fn next_batch(&self) -> Option<Vec<QueuedPlan>> {
        self.queue.lock().next_batch()
    }

    async fn send(&self, batch: Vec<QueuedPlan>) {
        let (plans, replies): (Vec<_>, Vec<_>) = batch.into_iter().map(|queued| (queued.plan, queued.reply)).unzip();
        let request = commit_request(plans);
        match self.call(&request).await {
            Ok(results) => {
                for (reply, result) in replies.into_iter().zip(results) {
                    let _ = reply.send(result);
                }
            }
            // The server rejects a whole call with an idempotency key if one of its plans is rejected, so each plan is
            // sent again alone.
            Err(error) if replies.len() > 1 && !matches!(error.reason, Reason::Unavailable | Reason::Timeout) => {
                for (plan, reply) in request.plans.into_iter().zip(replies) {
                    let results = self.call(&commit_request(vec![plan])).await;
                    let result = results.and_then(|results| results.into_iter().next().unwrap_or_else(no_result));
                    let _ = reply.send(result);
                }
            }
            Err(error) => {
                for reply in replies {
                    let _ = reply.send(Err(error.clone()));
                }
            }
        }
    }

    /// Makes the call with retries, and returns a result for each plan.
    async fn call(&self, request: &rpc::CommitRequest) -> Result<Vec<Result<rpc::Committed, ApiError>>, ApiError> {
        let commit = || async { self.session.objects().commit(request.clone()).await };
        let response = self.session.retry(commit).await.map_err(|error| {
            let reason = failure::reason(&error).unwrap_or(Reason::Unavailable);
            ApiError::new(reason, format!("{error:#}"))
        })?;
        let mut results = response.results.into_iter();
        let result = |_| match results.next().and_then(|result| result.result) {
            Some(Outcome::Committed(committed)) => Ok(committed),
            Some(Outcome::Failure(failure)) => Err(ApiError::from(&failure)),
            None => no_result(),
        };
        Ok(request.plans.iter().map(result).collect())
    }
}

/// Returns a request with a new idempotency key, with which a repeated call takes effect only once.
fn commit_request(plans: Vec<rpc::Plan>) -> rpc::CommitRequest {
    rpc::CommitRequest {
        plans,
        idempotency_key: format!("{:032x}", rand::random::<u128>()),
    }
}

fn no_result() -> Result<rpc::Committed, ApiError> {
    Err(ApiError::internal("the server returned no result for this plan"))
}

impl Queue {
    /// Queues a plan. Returns whether the caller must start another task that sends batches.
    fn push(&mut self, plan: QueuedPlan) -> bool {
        self.plans.push_back(plan);
        let starts = self.senders < MAX_CONCURRENT;
        self.senders += usize::from(starts);
        starts
    }

    /// Takes the next batch. `None` if the queue is empty: then the task that asked must end.
    fn next_batch(&mut self) -> Option<Vec<QueuedPlan>> {
        if self.plans.is_empty() {
            self.senders -= 1;
            return None;
        }
        let mut bytes = 0;
        let fits = |queued: &&QueuedPlan| {
            bytes += approximate_size(&queued.plan);
            bytes <= MAX_BATCH_BYTES
        };
        let count = self.plans.iter().take(MAX_BATCH).take_while(fits).count();
        // A plan that exceeds the limit is sent alone.
        Some(self.plans.drain(..count.max(1)).collect())
    }
}

/// Returns the approximate size of a plan in bytes.
fn approximate_size(plan: &rpc::Plan) -> usize {
    use rpc::write::Operation::{Create, Merge, MergeStatus, Replace, ReplaceStatus};
    let size = |write: &rpc::Write| match &write.operation {
        Some(Create(json) | Replace(json) | ReplaceStatus(json) | Merge(json) | MergeStatus(json)) => 200 + json.len(),
        _ => 200,
    };
    plan.writes.iter().map(size).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(sizes: &[usize]) -> Queue {
        let queued = |size: &usize| QueuedPlan {
            plan: rpc::Plan {
                writes: vec![rpc::Write {
                    operation: Some(rpc::write::Operation::Create(vec![b'x'; *size].into())),
                    ..rpc::Write::default()
                }],
            },
            reply: oneshot::channel().0,
        };
        Queue {
            plans: sizes.iter().map(queued).collect(),
            senders: 1,
        }
    }

    #[test]
    fn a_batch_has_the_plans_that_fit() {
        let mut queue = queue(&[10, 20, MAX_BATCH_BYTES, 2 * MAX_BATCH_BYTES, 30]);
        let sizes = std::iter::from_fn(|| queue.next_batch().map(|batch| batch.len()));
        assert_eq!(sizes.collect::<Vec<_>>(), [2, 1, 1, 1]);
        assert_eq!(queue.senders, 0);
    }

    #[test]
    fn a_batch_has_a_maximum_number_of_plans() {
        let mut queue = queue(&[1; MAX_BATCH + 3]);
        assert_eq!(queue.next_batch().map(|batch| batch.len()), Some(MAX_BATCH));
        assert_eq!(queue.next_batch().map(|batch| batch.len()), Some(3));
    }
}
