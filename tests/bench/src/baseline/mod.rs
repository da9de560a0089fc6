//! A common interface to `sampan` and Debian's etcd, which run as processes. Sampan's clients use mutual TLS, as its
//! users do; etcd's use none, which favours etcd.
pub mod etcd;
pub mod kubernetes;
pub mod sampan;

use crate::process::Process;
use anyhow::{Result, ensure};
use std::{
    future::Future,
    net::TcpListener,
    process::Command,
    time::{Duration, Instant},
};
use tokio::sync::mpsc;

/// Limit of everything that a benchmark waits for.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Size of the stored values in bytes.
pub const VALUE: usize = 1000;

/// A client of a store. Clones share a connection.
pub trait Client: Clone + Send + Sync + 'static {
    /// Creates an object.
    fn put(&self, name: &str, value: &str) -> impl Future<Output = Result<()>> + Send;

    /// Creates an object in a call of its own, also where [`Client::put`] joins concurrent ones.
    fn put_alone(&self, name: &str, value: &str) -> impl Future<Output = Result<()>> + Send {
        self.put(name, value)
    }

    /// Creates several objects in one request.
    fn fill(&self, names: Vec<String>, value: &str) -> impl Future<Output = Result<()>> + Send;

    /// Reads an object linearizably.
    fn get(&self, name: &str) -> impl Future<Output = Result<()>> + Send;

    /// Lists all objects and returns their number.
    fn list(&self) -> impl Future<Output = Result<usize>> + Send;

    /// Watches all objects, and sends the name of each changed one. Returns when the watch is established.
    fn watch(&self, seen: mpsc::UnboundedSender<String>) -> impl Future<Output = Result<()>> + Send;
}

/// A running store with one or more members.
pub trait Store: Sized + Send {
    type Client: Client;
    const NAME: &'static str;

    /// Maximum number of objects in one request.
    const MAX_BATCH: usize;

    fn start(members: usize) -> impl Future<Output = Result<Self>> + Send;

    /// Opens a new connection to a member.
    fn client(&self, member: usize) -> Result<Self::Client>;

    fn leader(&self) -> impl Future<Output = Result<usize>> + Send;

    /// Returns the process of a member.
    fn process(&mut self, member: usize) -> &mut Process;

    /// Starts a member again with its data.
    fn again(&mut self, member: usize) -> Result<()>;
}

/// Returns whether a program is installed.
pub fn have(program: &str) -> bool {
    // Not `version`: wireguard-go would make a device of that name.
    Command::new(program).arg("--version").output().is_ok()
}

/// Returns an HTTP/2 client with the windows of Go's, which Kubernetes' clients use.
pub fn rest_endpoint() -> tonic::transport::Endpoint {
    tonic::transport::Endpoint::from_static("http://localhost")
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(1 << 30)
}

/// Returns unused ports.
pub fn ports(count: usize) -> Result<Vec<u16>> {
    let listeners: Vec<TcpListener> = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<std::io::Result<_>>()?;
    listeners
        .iter()
        .map(|listener| Ok(listener.local_addr()?.port()))
        .collect()
}

/// Waits until a condition holds.
pub async fn until<F: Future<Output = bool>>(what: &str, mut holds: impl FnMut() -> F) -> Result<Duration> {
    let began = Instant::now();
    while !holds().await {
        ensure!(began.elapsed() < 5 * TIMEOUT, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(began.elapsed())
}

/// Stores objects, with several requests at a time.
pub async fn fill<S: Store>(store: &S, objects: usize) -> Result<Duration> {
    const SIDE_BY_SIDE: usize = 8;
    let began = Instant::now();
    let value = "x".repeat(VALUE);
    let requests = objects.div_ceil(S::MAX_BATCH);
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..SIDE_BY_SIDE {
        let (client, value) = (store.client(0)?, value.clone());
        tasks.spawn(async move {
            for request in (task..requests).step_by(SIDE_BY_SIDE) {
                let last = objects.min((request + 1) * S::MAX_BATCH);
                let names = (request * S::MAX_BATCH..last)
                    .map(|n| format!("object-{n:08}"))
                    .collect();
                client.fill(names, &value).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(began.elapsed())
}
