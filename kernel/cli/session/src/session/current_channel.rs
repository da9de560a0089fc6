//! The channel of a session, which a switch to another server replaces also for the clients that exist already.
use parking_lot::RwLock;
use std::{
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    body::Body,
    codegen::Service,
    transport::{Channel, Error, channel::ResponseFuture},
};

/// Sends each call to the server that the session uses at that time.
pub struct CurrentChannel {
    shared: Arc<RwLock<Channel>>,
    /// The channel that was polled for the next call.
    polled: Option<Channel>,
}

impl CurrentChannel {
    pub(super) fn new(channel: Channel) -> Self {
        CurrentChannel {
            shared: Arc::new(RwLock::new(channel)),
            polled: None,
        }
    }

    pub(super) fn replace(&self, channel: Channel) {
        *self.shared.write() = channel;
    }

    fn for_next_call(&mut self) -> &mut Channel {
        self.polled.get_or_insert_with(|| self.shared.read().clone())
    }
}

impl Clone for CurrentChannel {
    fn clone(&self) -> Self {
        CurrentChannel {
            shared: self.shared.clone(),
            polled: None,
        }
    }
}

impl Service<http::Request<Body>> for CurrentChannel {
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.for_next_call().poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> ResponseFuture {
        let response = self.for_next_call().call(request);
        self.polled = None;
        response
    }
}
