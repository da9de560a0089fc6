//! Serves `wasi:http/incoming-handler` over HTTP/1.1. A new instance handles each request, so a trap affects one
//! request only.
mod request;

use super::{
    command::ExitStatus,
    engine::WorkloadEngine,
    error::WorkloadError,
    host::{Host, Settings},
    program::{Pre, Program},
    spec::WorkloadSpec,
};
use hyper::{
    header::{CONNECTION, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioTimer;
use request::answer;
use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    signal::unix::{SignalKind, signal},
    sync::{Semaphore, watch},
    task::JoinSet,
};
use wasmtime_wasi_http::{io::TokioIo, p2::bindings::ProxyPre};

/// Time limit of a request, unless the workload sets one.
const DEFAULT_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout of idle connections and of reading a request's headers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// Time that a stopping server waits on a quiet connection, since a request may be on its way.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Limit of a request's headers in bytes.
const MAX_HEADER_BYTES: usize = 64 << 10;

/// Limit of connections to an address; more wait in Linux's queue.
const MAX_CONNECTIONS: usize = 1024;

/// Default listen address.
const DEFAULT_LISTEN: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED), 8080);

/// A running server.
pub(crate) struct Server {
    pub engine: Arc<WorkloadEngine>,
    pub pre: ProxyPre<Host>,
    pub settings: Settings,
    pub deadline: Duration,
    /// One permit for each concurrent request.
    pub turns: Arc<Semaphore>,
}

impl Server {
    /// # Errors
    /// If the program is not a server.
    pub(crate) fn new(program: Program, settings: Settings) -> Result<Arc<Self>, WorkloadError> {
        let Pre::Server(pre) = program.pre else {
            return Err(WorkloadError::Kind {
                exports: "wasi:cli/run: it is a command".to_owned(),
            });
        };
        let deadline = settings.deadline.unwrap_or(DEFAULT_REQUEST_TIMEOUT);
        let settings = Settings {
            deadline: Some(deadline),
            ..settings
        };
        let turns = Arc::new(Semaphore::new(program.engine.pool().instances()));
        Ok(Arc::new(Server {
            engine: program.engine,
            pre,
            settings,
            deadline,
            turns,
        }))
    }
}

/// Serves until SIGTERM or SIGINT, then finishes the open requests.
///
/// # Errors
/// If it cannot listen.
pub(crate) fn run(program: Program, spec: &WorkloadSpec) -> Result<ExitStatus, WorkloadError> {
    let server = Server::new(program, spec.settings())?;
    // Fail now, not with the first request, if a mount cannot be opened.
    server.settings.store(&server.engine, None)?;
    let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(4));
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    // Host code needs little stack, and unused stack takes no memory.
    runtime
        .worker_threads(threads)
        .max_blocking_threads(64)
        .thread_stack_size(1 << 20)
        .enable_all();
    let runtime = runtime.build().map_err(WorkloadError::System)?;
    let ended = runtime.block_on(async {
        let (stop, stopped) = watch::channel(());
        let mut terminate = signal(SignalKind::terminate()).map_err(WorkloadError::System)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(WorkloadError::System)?;
        let addresses = if spec.listen.is_empty() {
            &[DEFAULT_LISTEN][..]
        } else {
            &spec.listen
        };
        let mut listening = JoinSet::new();
        for address in addresses.iter().copied() {
            let listener = TcpListener::bind(address)
                .await
                .map_err(|source| WorkloadError::Listen { address, source })?;
            listening.spawn(listen(listener, server.clone(), stopped.clone()));
        }
        tokio::select! {
            _ = terminate.recv() => (),
            _ = interrupt.recv() => (),
        }
        drop(stop);
        while listening.join_next().await.is_some() {}
        // An instance may go on after its response.
        let instances = u32::try_from(server.engine.pool().instances()).unwrap_or(0);
        drop(server.turns.acquire_many(instances).await);
        Ok(ExitStatus::Exited(0))
    });
    runtime.shutdown_background();
    ended
}

/// Accepts connections until `stopped` changes, then waits for the open ones.
pub(crate) async fn listen(listener: TcpListener, server: Arc<Server>, mut stopped: watch::Receiver<()>) {
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    let every = stopped.clone();
    loop {
        let next = async {
            let place = places.clone().acquire_owned().await;
            (listener.accept().await, place)
        };
        tokio::select! {
            _ = stopped.changed() => break,
            Some(_) = connections.join_next() => (),
            (accepted, place) = next => match accepted {
                Ok((stream, _)) => {
                    let connection = serve(stream, server.clone(), every.clone());
                    connections.spawn(async move {
                        connection.await;
                        drop(place);
                    });
                }
                Err(error) => {
                    // Out of file descriptors, or the client has gone: both are temporary.
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            },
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

async fn serve(stream: TcpStream, server: Arc<Server>, mut stopped: watch::Receiver<()>) {
    // Responses should not wait for more data.
    let _ = stream.set_nodelay(true);
    let stopping = stopped.clone();
    let service = service_fn(|request| async {
        answer(server.clone(), request).await.map(|mut response| {
            if stopping.has_changed().unwrap_or(true) {
                response
                    .headers_mut()
                    .insert(CONNECTION, HeaderValue::from_static("close"));
            }
            response
        })
    });
    let closing = async {
        let _ = stopped.changed().await;
        tokio::time::sleep(LAST_REQUEST_TIMEOUT).await;
    };
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(MAX_HEADER_BYTES)
        .half_close(true);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = closing => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection failed");
    }
}
