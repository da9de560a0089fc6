//! Requests to the driver.
use super::Driver;
use crate::{Results, checkpoints::TempFile};
use bytes::Bytes;
use sampan_api::{ApiError, Plan, Revision};
use sampan_state::{
    Authored, Header, Store,
    eraftpb::{ConfChangeV2, Message},
};
use tokio::sync::oneshot;

/// A request to the driver.
pub enum Request {
    Commit {
        plans: Vec<Plan>,
        /// They cover all plans.
        origins: Vec<Authored>,
        idempotency_key: String,
        /// Refuse the plans in any other term.
        term: Option<u64>,
        reply: oneshot::Sender<Result<Results, ApiError>>,
    },
    Blobs {
        keep: Vec<Bytes>,
        forget: Vec<String>,
        reply: oneshot::Sender<Result<(), ApiError>>,
    },
    Barrier {
        reply: oneshot::Sender<Result<(), ApiError>>,
    },
    /// Messages of another member.
    Step(Vec<Message>),
    /// A state received with a message, and its file.
    StepState(Box<(Message, Header, Store, TempFile)>),
    Members {
        change: ConfChangeV2,
        reply: oneshot::Sender<Result<Results, ApiError>>,
    },
    TransferLeadership(u64),
    /// Frees memory and disk space, and the events up to this revision.
    Trim(Revision),
    Checkpoint,
    /// Returns the current state and the header of a checkpoint of it.
    State {
        reply: oneshot::Sender<Result<(Header, Store), ApiError>>,
    },
    Shutdown {
        reply: oneshot::Sender<()>,
    },
}

impl Request {
    /// Creates a commit of the current task without an idempotency key.
    pub fn commit(plans: Vec<Plan>, term: Option<u64>, reply: oneshot::Sender<Result<Results, ApiError>>) -> Self {
        Request::Commit {
            origins: crate::origin::current(plans.len()),
            plans,
            idempotency_key: String::new(),
            term,
            reply,
        }
    }
}

impl Driver {
    /// Returns a request that can be handled now. Raft takes no input before its last output is on disk: until then requests
    /// are refused, and messages of other members count as lost.
    pub(crate) fn accept(&self, request: Request) -> Option<Request> {
        let Some(why) = self.blocked() else {
            return Some(request);
        };
        let error = ApiError::unavailable(why);
        match request {
            Request::State { .. } | Request::Shutdown { .. } => return Some(request),
            Request::Commit { reply, .. } | Request::Members { reply, .. } => drop(reply.send(Err(error))),
            Request::Blobs { reply, .. } | Request::Barrier { reply } => drop(reply.send(Err(error))),
            Request::Step(_) | Request::StepState(_) | Request::TransferLeadership(_) | Request::Trim(_) => {}
            Request::Checkpoint => {}
        }
        None
    }
}
