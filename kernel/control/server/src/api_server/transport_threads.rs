//! The threads that carry Raft's messages. No request's handler runs on them, so no request delays a heartbeat.
use std::io;
use tokio::{
    net::TcpListener,
    runtime::{Builder, Handle, Runtime},
};

/// Dropping it ends the threads and their tasks.
pub struct TransportThreads {
    /// Accepts the connections to the server's port and makes their TLS handshakes. Only the certificate shows whether one is a
    /// peer's, and the handshakes of many clients must not delay the peers that are connected.
    pub accept: Handle,
    /// Serves the connections from and to other servers.
    pub peers: Handle,
    _runtimes: [OwnedRuntime; 2],
}

impl TransportThreads {
    /// # Errors
    /// If the process has no file descriptors left.
    pub fn start() -> io::Result<Self> {
        let (accept, first) = OwnedRuntime::start("accept")?;
        let (peers, second) = OwnedRuntime::start("peers")?;
        Ok(TransportThreads {
            accept,
            peers,
            _runtimes: [first, second],
        })
    }

    /// Moves a listener to the thread that accepts: a socket gets its events from the runtime that it is registered with.
    pub fn register(&self, listener: TcpListener) -> io::Result<TcpListener> {
        let listener = listener.into_std()?;
        let _entered = self.accept.enter();
        TcpListener::from_std(listener)
    }
}

/// A runtime with one worker, which may be dropped within another runtime.
struct OwnedRuntime(Option<Runtime>);

impl OwnedRuntime {
    fn start(name: &str) -> io::Result<(Handle, Self)> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(name)
            .enable_all()
            .build()?;
        Ok((runtime.handle().clone(), OwnedRuntime(Some(runtime))))
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
