//! The context that the calls of one request to the Kubernetes API share. The gateway attaches it to its calls within the
//! process, so that flow control counts the request once, however many calls it takes.
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub struct RestRequest {
    pub method: String,
    /// The path with its query.
    pub target: String,
    flow: Mutex<Flow>,
}

/// The result of flow control, which the server records.
#[derive(Default)]
pub struct Flow {
    /// The uids of the FlowSchema and of the PriorityLevelConfiguration.
    pub uids: Option<[Arc<str>; 2]>,
    /// False while the request waits, and if it was rejected.
    pub is_admitted: bool,
    /// Dropping it frees the request's seat.
    pub seat: Option<Box<dyn Send>>,
}

impl RestRequest {
    pub fn new(method: &str, target: &str) -> Self {
        RestRequest {
            method: method.to_owned(),
            target: target.to_owned(),
            flow: Mutex::default(),
        }
    }

    pub fn flow(&self) -> MutexGuard<'_, Flow> {
        self.flow.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
