//! Closes the HTTP/2 connections of clients that have not authenticated, since each can occupy the server with many streams.
use sampan_api::rest::RestRequest;
use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::sync::Notify;

/// Time that the remaining requests of such a connection have.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The client of one connection.
pub struct Client {
    is_authenticated: AtomicBool,
    closing: Notify,
}

impl Client {
    pub fn new(has_certificate: bool) -> Self {
        Client {
            is_authenticated: has_certificate.into(),
            closing: Notify::new(),
        }
    }

    /// Notes an answered request. `may_be_valid` is false if it has no credentials, or they were refused. A health check passes
    /// with any token, so only a request that has reached flow control proves one.
    pub fn note(&self, request: &RestRequest, may_be_valid: bool) {
        let flow = request.flow();
        if may_be_valid && (flow.is_admitted || flow.uids.is_some()) {
            self.is_authenticated.store(true, Relaxed);
        } else if !may_be_valid || !self.is_authenticated.load(Relaxed) {
            self.closing.notify_one();
        }
    }

    /// Waits until the connection should take no more requests.
    pub async fn closing(&self) {
        self.closing.notified().await;
    }

    /// Waits until its requests should be abandoned. The watches of a valid token outlast the refusal of another.
    pub async fn deadline(&self) {
        tokio::time::sleep(DRAIN_TIMEOUT).await;
        if self.is_authenticated.load(Relaxed) {
            std::future::pending::<()>().await;
        }
    }
}
