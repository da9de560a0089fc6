//! Passes the events of a watch to a caller in the server's own process, without encoding them.
//!
//! Both ends of a gRPC stream keep a buffer of the size of their largest burst, for as long as the watch lasts.
use crate::rpc::WatchEvent;
use std::sync::{Arc, Mutex, PoisonError};
use tonic::codegen::BoxStream;

/// An extension of a call of `Watch`. The server checks the call like any other, puts the events here, and answers with an
/// empty stream.
#[derive(Clone, Default)]
pub struct LocalWatch(Arc<Mutex<Option<BoxStream<WatchEvent>>>>);

impl LocalWatch {
    pub fn put(&self, events: BoxStream<WatchEvent>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(events);
    }

    /// Returns `None` if the events are in the response.
    pub fn take(&self) -> Option<BoxStream<WatchEvent>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
