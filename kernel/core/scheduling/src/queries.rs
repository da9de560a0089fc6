//! Queries from clients to the scheduling loops: explain where a pod would go, and record a plugin's input and answers.
use parking_lot::Mutex;
use sampan_api::{ApiError, Key, Reason, plugin::DEFAULT_SCHEDULER, rpc};
use std::collections::HashMap;
use tokio::sync::{mpsc, oneshot};

/// Maximum number of queries that wait for a loop; more are refused.
const QUEUE_CAPACITY: usize = 16;

/// Maximum number of verdicts in an answer.
const MAX_VERDICTS: u32 = 1000;

type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

/// A query to a scheduling loop.
pub enum PolicyQuery {
    Explain(ExplainQuery),
    Record(RecordQuery),
}

/// Asks where a pod would be placed, and why.
pub struct ExplainQuery {
    pub pod: Key,
    /// Maximum number of verdicts.
    pub most: u32,
    pub reply: Reply<rpc::SchedulingExplanation>,
}

/// Asks for a recording of the plugin's input and answers from now on.
pub struct RecordQuery {
    /// The cluster's name, for the header of the recording.
    pub cluster: String,
    /// Number of decisions after which it ends; 0: it does not end by itself.
    pub decisions: u64,
    pub reply: Option<Reply<mpsc::UnboundedReceiver<Recorded>>>,
}

/// A part of a recording that is under way.
#[derive(Debug)]
pub enum Recorded {
    Line(Vec<u8>),
    /// It ended early, for this reason.
    End(String),
}

/// The query channels of the scheduling loops, by scheduler name.
#[derive(Default)]
pub struct QueryRouter(Mutex<HashMap<String, mpsc::Sender<PolicyQuery>>>);

impl QueryRouter {
    /// Creates the channel from which a loop receives its queries.
    pub fn open(&self, slot: &str) -> mpsc::Receiver<PolicyQuery> {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        self.0.lock().insert(slot.to_owned(), sender);
        receiver
    }

    /// Returns where the loop of a scheduler name would place a pod, and why.
    ///
    /// # Errors
    /// If there is no such loop, it is busy, or its plugin cannot explain this pod.
    pub async fn explain(&self, slot: &str, pod: Key, most: u32) -> Result<rpc::SchedulingExplanation, ApiError> {
        let most = if most == 0 {
            MAX_VERDICTS
        } else {
            most.min(MAX_VERDICTS)
        };
        self.ask(slot, |reply| PolicyQuery::Explain(ExplainQuery { pod, most, reply }))
            .await
    }

    /// Records the plugin's input and answers in the loop of a scheduler name from now on.
    ///
    /// # Errors
    /// If there is no such loop, or it is busy, not active, or already being recorded.
    pub async fn record(
        &self,
        slot: &str,
        cluster: String,
        decisions: u64,
    ) -> Result<mpsc::UnboundedReceiver<Recorded>, ApiError> {
        let ask = |reply| {
            PolicyQuery::Record(RecordQuery {
                cluster,
                decisions,
                reply: Some(reply),
            })
        };
        self.ask(slot, ask).await
    }

    async fn ask<T>(&self, slot: &str, ask: impl FnOnce(Reply<T>) -> PolicyQuery) -> Result<T, ApiError> {
        let slot = if slot.is_empty() { DEFAULT_SCHEDULER } else { slot };
        let sender = self.0.lock().get(slot).cloned();
        let sender = sender.ok_or_else(|| {
            ApiError::new(
                Reason::Invalid,
                format!("there is no plugin for the scheduler \"{slot}\": see sampan get plugins"),
            )
        })?;
        let (reply, answer) = oneshot::channel();
        let busy = |_| ApiError::new(Reason::Unavailable, "the scheduling loop is busy: try again".to_owned());
        sender.try_send(ask(reply)).map_err(|error| busy(error.to_string()))?;
        answer.await.map_err(|error| busy(error.to_string()))?
    }
}
