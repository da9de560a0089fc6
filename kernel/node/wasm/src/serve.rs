//! Serves the handlers of `wasi:http`: listens, accepts connections, and stops on a signal.
mod connection;
mod expiring;
mod handlers;
mod late_error;
mod load;
mod pools;
mod request;
mod reuse;
mod threads;
mod turns;

use crate::{
    command::ExitStatus, error::WorkloadError, program::Program, requests::CountsFile, spec::WorkloadSpec, user,
};
use connection::serve;
use request::Server;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    signal::unix::{SignalKind, signal},
    sync::{Semaphore, watch},
    task::JoinSet,
};

/// Limit of connections to an address; more wait in Linux's queue. The requests that run or wait fill at most half of
/// them, so that a probe can connect.
const MAX_CONNECTIONS: usize = 4 * turns::MAX_WAITING;

/// Interval at which a server that has had work looks for memory and threads to release.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

/// Default listen address.
const DEFAULT_LISTEN: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED), 8080);

/// Serves until SIGTERM or SIGINT, then finishes the open requests.
///
/// # Errors
/// If it cannot listen.
pub(crate) fn run(programs: Vec<Program>, spec: &WorkloadSpec) -> Result<ExitStatus, WorkloadError> {
    let runtime = threads::runtime().map_err(WorkloadError::System)?;
    let ended = runtime.block_on(async {
        let (stop, stopped) = watch::channel(());
        let mut terminate = signal(SignalKind::terminate()).map_err(WorkloadError::System)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(WorkloadError::System)?;
        let addresses = if spec.listen.is_empty() {
            &[DEFAULT_LISTEN][..]
        } else {
            &spec.listen
        };
        let mut listeners = Vec::new();
        for address in addresses.iter().copied() {
            let listener = TcpListener::bind(address)
                .await
                .map_err(|source| WorkloadError::Listen { address, source })?;
            listeners.push(listener);
        }
        let counts = spec.counts.as_deref().and_then(CountsFile::create);
        // Ports below 1024 may need a capability.
        user::switch(spec)?;
        let server = Server::new(programs, spec)?;
        tokio::spawn(keep_up(server.clone(), counts));
        let listen = |listener| listen(listener, server.clone(), stopped.clone());
        let mut listening: JoinSet<()> = listeners.into_iter().map(listen).collect();
        tokio::select! {
            _ = terminate.recv() => (),
            _ = interrupt.recv() => (),
        }
        drop(stop);
        while listening.join_next().await.is_some() {}
        // An instance may go on after its response.
        server.turns.drained().await;
        Ok(ExitStatus::Exited(0))
    });
    runtime.shutdown_background();
    ended
}

/// Writes the counts of requests, and releases what the start and the requests have needed. An idle server has no timer.
async fn keep_up(server: Arc<Server>, mut counts: Option<CountsFile>) {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        if let Some(counts) = &mut counts {
            counts.update(&server.counters).await;
        }
        let may_hold_more = server.expire();
        sampan_heap::trim();
        if !may_hold_more {
            server.activity.notified().await;
        }
    }
}

/// Accepts connections until `stopped` changes, then waits for the open ones.
async fn listen(listener: TcpListener, server: Arc<Server>, mut stopped: watch::Receiver<()>) {
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    let every = stopped.clone();
    loop {
        let next = async {
            let place = places.clone().acquire_owned().await;
            (sampan_http::listen::accept(&listener).await, place)
        };
        tokio::select! {
            _ = stopped.changed() => break,
            Some(_) = connections.join_next() => (),
            ((stream, _), place) = next => {
                server.activity.notify_one();
                let connection = Box::pin(serve(stream, server.clone(), every.clone()));
                let connection = server.threads.clone().balanced::<()>(connection);
                connections.spawn(async move {
                    connection.await;
                    drop(place);
                });
            }
        }
    }
    for stream in queued(listener) {
        connections.spawn(serve(stream, server.clone(), every.clone()));
    }
    while connections.join_next().await.is_some() {}
}

/// Closes a listener, and returns the connections in its queue, which Linux would reset.
fn queued(listener: TcpListener) -> Vec<TcpStream> {
    let Ok(listener) = listener.into_std() else {
        return Vec::new();
    };
    let streams = listener.incoming().take(MAX_CONNECTIONS).map_while(Result::ok);
    streams
        .flat_map(|stream| stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream)))
        .collect()
}
