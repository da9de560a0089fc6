//! Serves the handlers of `wasi:http`: listens, accepts connections, and stops on a signal.
mod connection;
mod expiring;
mod handlers;
mod idle;
mod late_error;
mod load;
mod pools;
mod request;
mod reuse;
mod threads;
mod turns;
mod unread_body;
mod warm_up;

use crate::{
    command::ExitStatus, error::WorkloadError, program::Program, requests::CountsFile, spec::WorkloadSpec,
    subscription::Subscriber, user,
};
use connection::{ended, serve};
use request::WasmServer;
use std::{io, net::SocketAddr, os::fd::OwnedFd, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    signal::unix::{Signal, SignalKind, signal},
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

/// The runtime of a server, with its signal handlers. It has no thread yet.
pub(crate) struct MainThread {
    runtime: Runtime,
    terminate: Signal,
    interrupt: Signal,
}

/// Listens and serves.
///
/// # Errors
/// If it cannot listen.
pub(crate) fn run(programs: Vec<Program>, spec: &WorkloadSpec) -> Result<ExitStatus, WorkloadError> {
    MainThread::new()
        .map_err(WorkloadError::System)?
        .serve(programs, spec, None)
}

async fn bind(spec: &WorkloadSpec) -> Result<Vec<TcpListener>, WorkloadError> {
    let addresses = if spec.listen.is_empty() {
        &[DEFAULT_LISTEN][..]
    } else {
        &spec.listen
    };
    let mut listeners = Vec::new();
    for address in addresses.iter().copied() {
        let listener = TcpListener::bind(address).await;
        listeners.push(listener.map_err(|source| WorkloadError::Listen { address, source })?);
    }
    Ok(listeners)
}

impl MainThread {
    pub fn new() -> io::Result<Self> {
        let runtime = threads::runtime()?;
        let handle = |kind| runtime.block_on(async { signal(kind) });
        Ok(MainThread {
            terminate: handle(SignalKind::terminate())?,
            interrupt: handle(SignalKind::interrupt())?,
            runtime,
        })
    }

    /// Serves until SIGTERM or SIGINT, then finishes the open requests. A dormant server has the listeners of its keeper,
    /// and also returns when it is idle.
    pub fn serve(
        mut self,
        programs: Vec<Program>,
        spec: &WorkloadSpec,
        kept: Option<Vec<OwnedFd>>,
    ) -> Result<ExitStatus, WorkloadError> {
        let status = self.runtime.block_on(async {
            // A change closes the connections that have had a request. The sender's end also closes the listeners.
            let (stop, stopped) = watch::channel(());
            let counts = spec.counts.as_deref();
            let (listeners, counts) = match kept {
                Some(kept) => {
                    let listeners = kept.into_iter().map(|one| TcpListener::from_std(one.into()));
                    let listeners = listeners.collect::<io::Result<Vec<_>>>();
                    (
                        listeners.map_err(WorkloadError::System)?,
                        counts.and_then(CountsFile::resume),
                    )
                }
                None => (bind(spec).await?, counts.and_then(CountsFile::create)),
            };
            let counts = counts.map(Arc::new);

            // Ports below 1024 may need a capability.
            user::switch(spec)?;
            let server = WasmServer::new(programs, spec, threads::Threads::by_load())?;
            tokio::spawn(keep_up(server.clone(), counts.clone()));
            let listen = |listener| listen(listener, server.clone(), stopped.clone());
            let mut listening: JoinSet<()> = listeners.into_iter().map(listen).collect();
            subscribe(spec, &server, &stopped, &mut listening)?;

            tokio::select! {
                _ = self.terminate.recv() => (),
                _ = self.interrupt.recv() => (),
                // No task runs after this, so a new connection stays in the listener's queue.
                () = idle::until_unused(&server, spec.dormant.as_ref(), counts.as_deref(), &stop) => {
                    if let Some(counts) = &counts {
                        counts.finish(&server.counters);
                    }
                    return Ok(ExitStatus::Exited(0));
                }
            }

            drop(stop);
            while listening.join_next().await.is_some() {}
            // An instance may go on after its response.
            server.turns.drained().await;
            Ok(ExitStatus::Exited(0))
        });

        self.runtime.shutdown_background();
        status
    }
}

/// Starts a task for each Redis trigger.
fn subscribe(
    spec: &WorkloadSpec,
    server: &Arc<WasmServer>,
    stopped: &watch::Receiver<()>,
    tasks: &mut JoinSet<()>,
) -> Result<(), WorkloadError> {
    for (index, route) in spec.routes.iter().enumerate() {
        if let Some(subscription) = &route.subscription {
            let subscriber = Subscriber::new(subscription, spec.allowed_hosts.as_deref());
            let subscriber = subscriber.map_err(|error| spec.sources()[index].named_in(error))?;
            let server = server.clone();
            tasks.spawn(subscriber.run(move |payload| server.clone().receive(index, payload), stopped.clone()));
        }
    }
    Ok(())
}

/// Writes the counts of requests, and releases what the start and the requests have needed. An idle server has no timer.
async fn keep_up(server: Arc<WasmServer>, counts: Option<Arc<CountsFile>>) {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        if let Some(counts) = &counts {
            counts.update(&server.counters).await;
        }
        let may_hold_more = server.expire();
        sampan_heap::trim();
        if !may_hold_more {
            server.activity.notified().await;
        }
    }
}

/// Accepts connections until `stopped` ends, then waits for the open ones.
async fn listen(listener: TcpListener, server: Arc<WasmServer>, mut stopped: watch::Receiver<()>) {
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    loop {
        let next = async {
            let place = places.clone().acquire_owned().await;
            (sampan_http::listen::accept(&listener).await, place)
        };
        tokio::select! {
            () = ended(&mut stopped) => break,
            Some(_) = connections.join_next() => (),
            ((stream, _), place) = next => {
                server.activity.notify_one();
                let connection = Box::pin(serve(stream, server.clone(), stopped.clone()));
                let connection = server.threads.clone().balanced::<()>(connection);
                connections.spawn(async move {
                    connection.await;
                    drop(place);
                });
            }
        }
    }
    for stream in queued(listener) {
        connections.spawn(serve(stream, server.clone(), stopped.clone()));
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
