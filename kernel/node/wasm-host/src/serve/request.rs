//! Takes a request through its route, its turn and its timeout. Failures are logged in full to stderr, and the client gets a
//! short message.
use super::{
    handlers::{Failure, Handlers, Responder, plain},
    pools::Pools,
    reuse::{IdleInstances, MAX_IDLE},
    threads::{Threads, Work},
    turns::{Caller, Turns},
};
use crate::{
    abort_on_drop::AbortOnDrop,
    command::ExitStatus,
    egress::{Application, Responding, shared::Dormant},
    error::WorkloadError,
    message_handler::MessageHandler,
    program::Program,
    requests::Counters,
    routes::Router,
    spec::WorkloadSpec,
};
use http::{
    Uri,
    header::{HOST, USER_AGENT},
    uri::{Authority, PathAndQuery, Scheme},
};
use hyper::{Request, Response, StatusCode};
use std::{
    future::poll_fn,
    net::SocketAddr,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    sync::{Arc, Weak},
    task::Poll,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, oneshot},
    time::timeout,
};
use wasmtime_wasi_http::WasiBody;

/// The start of the user agent of probes, as in Kubernetes.
const PROBE_AGENT: &[u8] = b"kube-probe/";

/// The path at which Spin itself answers probes.
const SPIN_HEALTH: &str = "/.well-known/spin/health";

/// How an instance has ended its work on a request. None is a panic of the host.
type Handled = Option<Result<(), Failure>>;

/// Proxies reuse an idle connection for less than this, that of Ingresses for 4 s.
const MIN_KEEP_ALIVE_MS: u64 = 5000;

/// A running server.
pub(super) struct WasmServer {
    /// False if each response of HTTP/1 ends its connection.
    pub keeps_alive: bool,
    /// None: one component handles all requests.
    router: Option<Router>,
    handlers: Handlers,
    deadline: Option<Duration>,
    pub turns: Turns,
    pub threads: Threads,
    /// Notified of each connection and each request.
    pub activity: Notify,
    pub counters: Counters,
}

impl WasmServer {
    /// `programs` are those of the specification's sources.
    ///
    /// # Errors
    /// If a program is not a server, or a setting is invalid.
    pub fn new(programs: Vec<Program>, spec: &WorkloadSpec, threads: Threads) -> Result<Arc<Self>, WorkloadError> {
        let settings = spec.settings()?;
        let sources = spec.sources();

        let mut subscribers = 0;
        for (route, ((program, settings), source)) in programs.iter().zip(&settings).zip(&sources).enumerate() {
            if spec.routes.get(route).is_some_and(|route| route.subscription.is_some()) {
                program
                    .handler()
                    .and_then(MessageHandler::of)
                    .map_err(|error| source.named_in(error))?;
                subscribers += 1;
            } else if !program.serves_http() {
                return Err(source.named_in(WorkloadError::NoServer));
            }
            // Fail now, not with the first request, if a mount cannot be opened.
            settings.filesystem().map_err(|error| source.named_in(error))?;
        }

        let router = (!spec.routes.is_empty())
            .then(|| Router::new(&spec.routes))
            .transpose()?;
        let deadline = spec.request_timeout();
        let turns = Turns::new(spec.concurrent_requests(), router.is_some(), deadline);
        Ok(Arc::new_cyclic(|own: &Weak<WasmServer>| WasmServer {
            keeps_alive: keeps_alive(spec.dormant.as_ref()),
            handlers: Handlers {
                settings,
                pools: Pools::new(
                    programs,
                    sources,
                    spec.cache.clone(),
                    turns.count() + subscribers + MAX_IDLE,
                ),
                idle: IdleInstances::new(spec.requests_per_instance),
                is_first: true.into(),
                application: router.is_some().then(|| own.clone() as Weak<dyn Application>),
            },
            router,
            deadline,
            turns,
            threads,
            activity: Notify::new(),
            counters: Counters::default(),
        }))
    }

    /// Drops the instances, the pool and the threads that have timed out. Returns false if there was nothing to drop now or
    /// later.
    pub fn expire(&self) -> bool {
        let handlers = &self.handlers;
        let is_working = self.turns.is_any_taken();
        is_working | handlers.idle.expire() | handlers.pools.expire() | self.threads.expire()
    }

    /// Answers a client's request, and counts it unless it is a probe.
    pub async fn respond(
        self: Arc<Self>,
        request: Request<WasiBody>,
        client: Option<SocketAddr>,
    ) -> Response<WasiBody> {
        let begun = (!is_probe(&request)).then(Instant::now);
        let response = self.clone().route(request, client).await;
        if let Some(begun) = begun {
            self.counters.answered(response.status(), begun.elapsed());
            self.activity.notify_one();
        }
        response
    }

    /// Handles a message of a Redis trigger within the timeout of a request. It takes no turn: a trigger has one at a time.
    pub async fn receive(self: Arc<Self>, route: usize, payload: Vec<u8>) {
        let own = self.clone();
        let deadline = self.deadline.unwrap_or(Duration::MAX);
        let work: Work<Option<String>> = Box::pin(async move {
            let handled = timeout(deadline, own.handlers.handle_message(route, payload)).await;
            let handled = handled.unwrap_or(Err(Failure::Ended(ExitStatus::Late(deadline))));
            handled.unwrap_or_else(|failure| Some(failure.to_string()))
        });
        // In its own task, so that a panic does not end the subscription.
        if let Ok(Some(Some(failure))) = tokio::spawn(self.threads.clone().moved_if_long(work)).await {
            eprintln!(
                "a message for {} failed: {failure}",
                self.handlers.settings[route].args[0]
            );
            self.counters.failed();
        }
        self.activity.notify_one();
    }

    async fn route(self: Arc<Self>, mut request: Request<WasiBody>, client: Option<SocketAddr>) -> Response<WasiBody> {
        if make_absolute(&mut request).is_none() {
            return plain(StatusCode::BAD_REQUEST, "the request has no valid Host header");
        }
        let route = match &self.router {
            None => Some(0),
            Some(_) if request.uri().path() == SPIN_HEALTH => return plain(StatusCode::OK, "OK"),
            Some(router) => router.route(&mut request, client),
        };
        let caller = if is_probe(&request) {
            Caller::Probe
        } else {
            Caller::Client
        };
        self.dispatch(route, request, caller).await
    }

    async fn dispatch(
        self: Arc<Self>,
        route: Option<usize>,
        request: Request<WasiBody>,
        caller: Caller,
    ) -> Response<WasiBody> {
        let Some(route) = route else {
            return plain(StatusCode::NOT_FOUND, "the application has no such route");
        };

        let Some(turn) = self.turns.take(caller).await else {
            return plain(
                StatusCode::SERVICE_UNAVAILABLE,
                "too many concurrent requests: try again later",
            );
        };
        self.activity.notify_one();

        let (responder, mut response) = oneshot::channel();
        let mut work: Work<Handled> = Box::pin(self.clone().handle(route, request, responder, turn));
        if caller != Caller::Probe {
            let moved = self.threads.clone().moved_if_long(work);
            work = Box::pin(async move { moved.await.flatten() });
        }

        // The instance begins in the caller's task. Most end there too, and their response leaves in one write.
        tokio::select! {
            biased;
            handled = &mut work => response.try_recv().unwrap_or_else(|_| without_response(handled)),
            Ok(begun) = &mut response => {
                // The instance continues to write the body.
                self.threads.spawn(work);
                begun
            }
        }
    }

    async fn handle(
        self: Arc<Self>,
        route: usize,
        request: Request<WasiBody>,
        responder: Responder,
        _turn: OwnedSemaphorePermit,
    ) -> Handled {
        let method = request.method().clone();
        let uri = request.uri().clone();

        let mut handling = pin!(self.handlers.handle(route, request, responder));
        let caught = poll_fn(|context| {
            let polled = catch_unwind(AssertUnwindSafe(|| handling.as_mut().poll(context)));
            polled.map_or(Poll::Ready(None), |polled| polled.map(Some))
        });
        let handled = match self.deadline {
            Some(deadline) => {
                let late = Some(Err(Failure::Ended(ExitStatus::Late(deadline))));
                timeout(deadline, caught).await.unwrap_or(late)
            }
            None => caught.await,
        };

        if let Some(Err(failure)) = &handled {
            eprintln!("{method} {}: {failure}", uri.path());
        }
        if !matches!(handled, Some(Ok(()))) {
            self.counters.failed();
            self.activity.notify_one();
        }
        handled
    }
}

impl Application for WasmServer {
    fn call(self: Arc<Self>, component: Option<String>, mut request: Request<WasiBody>) -> Responding {
        let route = self.router.as_ref().and_then(|router| match &component {
            Some(id) => router.route_to(id, &mut request),
            None => router.route(&mut request, None),
        });
        // Wasmtime cannot run one store within the event loop of another, so the request gets a task.
        let work: Responding = Box::pin(self.clone().dispatch(route, request, Caller::Component));
        let task = self.threads.spawn(work);
        let abandoned = AbortOnDrop(Some(task.abort_handle()));
        Box::pin(async move {
            let _abandoned = abandoned;
            task.await.ok().flatten().unwrap_or_else(|| without_response(None))
        })
    }
}

fn is_probe(request: &Request<WasiBody>) -> bool {
    let agent = request.headers().get(USER_AGENT);
    agent.is_some_and(|agent| agent.as_bytes().starts_with(PROBE_AGENT))
}

/// Moves the `Host` header of HTTP/1.1 into the URI: WASI hides that header from components.
fn make_absolute(request: &mut Request<WasiBody>) -> Option<()> {
    if request.uri().authority().is_some() {
        return Some(());
    }
    let mut parts = request.uri().clone().into_parts();
    parts.authority = Some(match request.headers().get(HOST)?.as_bytes() {
        // RFC 9112 allows an empty header where the target has no name.
        [] => Authority::from_static("localhost"),
        host => Authority::try_from(host).ok()?,
    });
    parts.scheme = Some(Scheme::HTTP);
    parts.path_and_query.get_or_insert(PathAndQuery::from_static("/"));
    *request.uri_mut() = Uri::from_parts(parts).ok()?;
    Some(())
}

/// Returns the response for an instance that has ended without one.
fn without_response(handled: Handled) -> Response<WasiBody> {
    let words = match handled {
        Some(Err(Failure::Ended(ExitStatus::Late(_)))) => {
            return plain(StatusCode::GATEWAY_TIMEOUT, "the component did not answer in time");
        }
        Some(Err(Failure::Ended(ExitStatus::OutOfMemory(_) | ExitStatus::Crowded(_)))) => {
            "the component ran out of memory: see its log"
        }
        Some(Err(Failure::Ended(_))) | None => "the component trapped: see its log",
        Some(Err(Failure::Start(_))) => "the component cannot be started: see its log",
        Some(Ok(())) => "the component ended without a response",
    };
    plain(StatusCode::INTERNAL_SERVER_ERROR, words)
}

/// Returns false for a server that sleeps so soon that it would close connections while a proxy sends on them.
fn keeps_alive(dormant: Option<&Dormant>) -> bool {
    dormant.is_none_or(|dormant| dormant.idle_ms >= MIN_KEEP_ALIVE_MS)
}
