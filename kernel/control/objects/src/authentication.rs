//! Authenticates calls before anything of them is read, by a client certificate or a bearer token. Only health checks and
//! joins need neither, and the keys of tokens and configured paths if a role opens them.
use crate::{
    Objects,
    flow_control::FlowControl,
    request_span::{self, Outcome},
};
use futures::future::Either;
use http::{header, request::Parts};
use sampan_api::{ApiError, Reason, local_call::LocalCall, rest::RestRequest, rpc::Origin};
use sampan_auth::{
    audit::{self, AuditLog, Recording},
    authentication::{self, Authenticator, impersonation},
    authorization,
    open_calls::OpenCalls,
    pki::{Identity, MASTERS},
    revocation, traces,
};
use sampan_metrics::{Counter, Distribution, OTHER, SECONDS};
use sampan_replica::{ReplicaHandle, origin};
use sampan_tls::{ClientCertificate, Credentials};
use sampan_traces::{Span, Tracer};
use std::{
    convert::Infallible,
    future::Future,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio::runtime::Handle;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tonic::{
    Code, Status,
    body::Body,
    service::Routes,
    transport::server::{TcpConnectInfo, TlsConnectInfo},
};
use tower::{Layer, Service};
use tracing::Instrument;

/// Calls allowed without credentials. A join is authenticated by its token.
const UNAUTHENTICATED_PATHS: [&str; 3] = [
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/sampan.v1.Membership/Join",
];

/// Prefix of the calls between servers, whose streams last as long as the connection.
const HEARTBEAT_PATHS: &str = "/sampan.v1.Peers/";

/// Prefixes of the calls for the holder of a certificate alone. A renewal would turn a short token into a year's certificate.
const CERTIFICATE_PATHS: [&str; 5] = [
    HEARTBEAT_PATHS,
    "/sampan.v1.Nodes/",
    "/sampan.v1.Tunnels/",
    "/sampan.v1.Certificates/Renew",
    "/sampan.v1.Trust/Issue",
];

/// Timeout until a call returns a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for calls in which the client streams its request first.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30 * 60);

static CALL_TIME: Distribution<1> = Distribution::new(
    "sampan_call_seconds",
    "Time until the response to a gRPC call begins, also for the calls of the Kubernetes API",
    ["method"],
    SECONDS,
);
static CALL_ERRORS: Counter<2> = Counter::new(
    "sampan_call_errors_total",
    "Authenticated gRPC calls that were answered with an error",
    ["method", "code"],
);
static UNAUTHENTICATED: Counter<0> = Counter::new(
    "sampan_unauthenticated_calls_total",
    "Calls without valid credentials",
    [],
);

/// The steps that every call passes before its service.
pub struct Authentication {
    pub replica: ReplicaHandle,
    pub authenticator: Arc<Authenticator>,
    pub audit: Option<AuditLog>,
    pub tracer: Tracer,
    pub flow_control: Arc<FlowControl>,
    /// Calls in progress.
    pub calls: TaskTracker,
    pub open_calls: OpenCalls,
    pub awake: revocation::Awake,
    /// Has the revocations.
    pub credentials: Arc<Credentials>,
    /// Answers the calls from within the process that are not encoded.
    pub objects: Arc<Objects>,
}

/// Adds authentication to all services.
#[derive(Clone)]
pub struct AuthLayer {
    pub steps: Arc<Authentication>,
    /// The runtime for all calls but those of the service `Peers`, if it is not that of the connection. Servers forward the
    /// requests of users, which must not run on the thread of Raft's messages.
    pub handlers: Option<Handle>,
}

impl Layer<Routes> for AuthLayer {
    type Service = AuthService;
    fn layer(&self, inner: Routes) -> AuthService {
        AuthService {
            inner,
            steps: self.steps.clone(),
            handlers: self.handlers.clone(),
        }
    }
}

/// The services with authentication. The type is not generic, so that its calls are compiled in this crate.
#[derive(Clone)]
pub struct AuthService {
    inner: Routes,
    steps: Arc<Authentication>,
    handlers: Option<Handle>,
}

type ResponseFuture = Pin<Box<dyn Future<Output = Result<http::Response<Body>, Infallible>> + Send>>;

impl Service<http::Request<Body>> for AuthService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<http::Request<Body>>::poll_ready(&mut self.inner, context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        // Only the instance that was polled is ready, so that one is called.
        let next = self.inner.clone();
        let ready = std::mem::replace(&mut self.inner, next);
        let lasts = request.uri().path().starts_with(HEARTBEAT_PATHS);
        let span = request_span::new(&request);
        let steps = self.steps.clone();
        let answer = move |request| answer(steps, ready, request).instrument(span);
        if lasts {
            return Box::pin(answer(request));
        }
        let answer: Self::Future = if is_short(request.uri().path()) {
            Box::pin(self.steps.calls.track_future(answer(request)))
        } else {
            Box::pin(
                self.steps
                    .calls
                    .track_future(self.steps.open_calls.clone().run(request, answer)),
            )
        };
        let Some(handlers) = &self.handlers else { return answer };
        let task = AbortOnDropHandle::new(handlers.spawn(answer));
        Box::pin(async {
            let failed = |error| Status::from(ApiError::internal(format!("the call failed: {error}")));
            task.await.unwrap_or_else(|error| Ok(failed(error).into_http()))
        })
    }
}

/// Lets a call enter, passes it to its service, and records its outcome.
async fn answer(
    steps: Arc<Authentication>,
    mut service: Routes,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    let (mut head, body) = request.into_parts();
    let path = head.uri.path().to_owned();
    let mut outcome = Outcome::start();
    let is_open = UNAUTHENTICATED_PATHS.contains(&path.as_str());
    let log = steps
        .audit
        .as_ref()
        .filter(|_| !is_open || path.starts_with("/sampan."));
    let mut recording = log.map(|log| Box::new(Recording::new(log, audited(&head))));

    let mut span = Span::default();
    let mut author = None;
    if !is_open {
        match enter(&steps, &head, recording.as_deref_mut(), &mut span, &mut author).await {
            Ok(identity) => drop(head.extensions.insert(identity)),
            Err(error) => {
                let status = Status::from(error);
                outcome.code = status.code();
                if let Some(recording) = &mut recording {
                    recording.code = status.code();
                }
                return Ok(status.into_http());
            }
        }
    }

    let call = match head.extensions.remove::<LocalCall>() {
        // Without the box, the future of every call would have the size of this one, several times.
        Some(call) => Either::Left(Box::pin(answer_local(&steps.objects, head, call))),
        None => Either::Right(service.call(http::Request::from_parts(head, body))),
    };
    let call = span.scope(origin::scope(author.unwrap_or_else(|| origin::of_user("", None)), call));
    let call = tokio::time::timeout(timeout_of(&path), call);
    let answered = match &mut recording {
        Some(recording) => recording.gather(call).await,
        None => call.await,
    };
    let response = answered.unwrap_or_else(|_| {
        let message = "the request timed out: check whether it took effect before you repeat it";
        Ok(Status::from(ApiError::new(Reason::Timeout, message)).into_http())
    })?;

    let code = response.headers().get(Status::GRPC_STATUS);
    let code = code.map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()));
    outcome.code = code;
    traces::end(span, code);
    record(&path, code, outcome.started);
    if let Some(recording) = &mut recording {
        recording.code = code;
        recording.reason = Status::from_header_map(response.headers()).map(|status| ApiError::from(status).reason);
    }
    Ok(response)
}

async fn answer_local(objects: &Objects, head: Parts, call: LocalCall) -> Result<http::Response<Body>, Infallible> {
    let written = match head.extensions.get::<Identity>() {
        Some(who) => objects.answer_local(who, call).await,
        None => Err(ApiError::new(Reason::Unauthorized, "no credentials")),
    };
    Ok(match written {
        Ok(written) => {
            let mut response = http::Response::default();
            response.extensions_mut().insert(written);
            response
        }
        Err(error) => Status::from(error).into_http(),
    })
}

/// Returns the user that a call acts as, names them in `author`, and begins its span. A call of the gateway also waits for flow control.
async fn enter(
    steps: &Authentication,
    head: &Parts,
    recording: Option<&mut Recording<'_>>,
    span: &mut Span,
    author: &mut Option<Arc<Origin>>,
) -> Result<Identity, ApiError> {
    let path = head.uri.path();
    let request = head.extensions.get::<Arc<RestRequest>>().map(Arc::as_ref);
    // The server catches up through the calls of its peers.
    if steps.awake.is_behind() && !path.starts_with(HEARTBEAT_PATHS) {
        Box::pin(steps.awake.wait()).await;
    }

    let (caller, has_certificate) = authenticate(steps, head, request).await?;
    let other = impersonated(steps, &caller, head, request, recording)?;
    request_span::record_user(&other.as_ref().unwrap_or(&caller).user);
    if (!has_certificate || other.is_some()) && CERTIFICATE_PATHS.iter().any(|prefix| path.starts_with(prefix)) {
        let message =
            format!("{path} needs the user's own client certificate: a token or impersonation does not suffice");
        return Err(ApiError::new(Reason::Forbidden, message));
    }

    *author = Some(match &other {
        Some(other) => origin::of_user(&other.user, Some(&caller.user)),
        None => origin::of_user(&caller.user, None),
    });
    let mut who = other.unwrap_or(caller);
    // Calls about objects are frequent and do not read `is_admin`, so they skip the look-up of roles.
    let is_asked = !path.starts_with("/sampan.v1.Objects/");
    who.is_admin = who.is_in(MASTERS) || (is_asked && authorization::is_admin(&who, &steps.replica.snapshot()));
    *span = traces::begin(&steps.tracer, &who, head);

    if let Some(request) = request {
        who.is_rest = true;
        // Boxed, since the future of every call would have its size.
        Box::pin(steps.flow_control.take_seat(&who, request, &steps.replica)).await?;
    }
    Ok(who)
}

/// Returns the user of a call's certificate or token, and whether it was a certificate.
async fn authenticate(
    steps: &Authentication,
    head: &Parts,
    request: Option<&RestRequest>,
) -> Result<(Identity, bool), ApiError> {
    let certified = of_certificate(head);
    let has_certificate = certified.is_some();
    let caller = match (certified, head.headers.get(header::AUTHORIZATION)) {
        (Some(caller), _) => caller.and_then(|who| revocation::check(&who, &steps.credentials).map(|()| who)),
        (None, Some(token)) => Box::pin(steps.authenticator.of_header(token)).await,
        (None, None) => steps.authenticator.anonymous(head.uri.path(), request),
    };

    let caller = caller.inspect_err(|_| UNAUTHENTICATED.add([], 1))?;
    if let Some(token) = &caller.token {
        token.bind_call();
    }
    Ok((caller, has_certificate))
}

/// Returns the other user that a caller asks to act as, and names both in the audit's record.
fn impersonated(
    steps: &Authentication,
    caller: &Identity,
    head: &Parts,
    request: Option<&RestRequest>,
    recording: Option<&mut Recording<'_>>,
) -> Result<Option<Identity>, ApiError> {
    let impersonate = || impersonation::requested(caller, &head.headers, request, || steps.replica.snapshot());
    let Some(recording) = recording else {
        return impersonate();
    };

    recording.call.user = Some(caller.clone());
    let other = recording.gather_now(impersonate)?;
    recording.call.impersonated.clone_from(&other);
    Ok(other)
}

/// Returns the user of the client's certificate, if it has shown one.
fn of_certificate(head: &Parts) -> Option<Result<Identity, ApiError>> {
    if let Some(passed_on) = head.extensions.get::<ClientCertificate>() {
        return Some(authentication::of_certificate(&passed_on.0));
    }
    let shown = head.extensions.get::<TlsConnectInfo<TcpConnectInfo>>()?.peer_certs()?;
    shown.first().map(authentication::of_certificate)
}

fn audited(head: &Parts) -> audit::Call {
    let connection = head.extensions.get::<TlsConnectInfo<TcpConnectInfo>>();
    let source = connection.and_then(|connection| connection.get_ref().remote_addr());
    let user_agent = head
        .headers
        .get(header::USER_AGENT)
        .and_then(|value| value.to_str().ok());
    audit::Call {
        path: head.uri.path().to_owned(),
        source: source
            .or(head.extensions.get::<SocketAddr>().copied())
            .map(|address| address.ip()),
        user_agent: user_agent.unwrap_or_default().to_owned(),
        received: jiff::Timestamp::now(),
        user: None,
        impersonated: None,
    }
}

/// Returns whether a call is one of the frequent ones without a stream, whose rights are checked only once.
fn is_short(path: &str) -> bool {
    let method = path.strip_prefix("/sampan.v1.Objects/");
    method.is_some_and(|method| !matches!(method, "Watch" | "ListPages"))
}

fn timeout_of(path: &str) -> Duration {
    if path.starts_with(HEARTBEAT_PATHS) {
        return Duration::MAX;
    }
    if path.starts_with("/sampan.v1.Plugins/") || path.starts_with("/sampan.v1.Runtime/") {
        return UPLOAD_TIMEOUT;
    }
    REQUEST_TIMEOUT
}

fn record(path: &str, code: Code, started: Instant) {
    // Unknown paths share one label, since clients can make up any number of them.
    let method = path.strip_prefix("/sampan.v1.").filter(|_| code != Code::Unimplemented);
    let method = method.unwrap_or(OTHER);
    CALL_TIME.time([method], started.elapsed());
    if code != Code::Ok {
        CALL_ERRORS.add([method, format!("{code:?}").as_str()], 1);
    }
}
