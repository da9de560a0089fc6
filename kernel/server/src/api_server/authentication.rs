//! Authenticates calls by client certificate before anything of them is read. Only health checks and joins need none.
use crate::{metrics, pki::Identity};
use sampan_api::{ApiError, Reason};
use sampan_tls::ClientCertificate;
use std::{
    cell::RefCell,
    future::Future,
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio_util::task::TaskTracker;
use tonic::{
    Status,
    body::Body,
    transport::server::{TcpConnectInfo, TlsConnectInfo},
};
use tower::{Layer, Service};

/// Calls allowed without a certificate. A join is authenticated by its token.
const UNAUTHENTICATED_PATHS: [&str; 3] = [
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/sampan.v1.Membership/Join",
];

/// Prefix of the calls between servers, whose streams last as long as the connection.
const HEARTBEAT_PATHS: &str = "/sampan.v1.Peers/";

/// Timeout until a call returns a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The same for calls in which the client streams its part first.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30 * 60);

thread_local! {
    /// The last certificate that this thread has parsed, and its identity. Most callers call again, and parsing takes longer
    /// than many calls.
    static LAST: RefCell<Option<(Vec<u8>, Identity)>> = const { RefCell::new(None) };
}

/// Adds authentication to all services.
#[derive(Clone)]
pub struct AuthLayer {
    /// Calls that have not returned, except streams between servers.
    pub calls: TaskTracker,
}

impl<S> Layer<S> for AuthLayer {
    type Service = AuthService<S>;
    fn layer(&self, inner: S) -> AuthService<S> {
        AuthService {
            inner,
            calls: self.calls.clone(),
        }
    }
}

/// The services with authentication.
#[derive(Clone)]
pub struct AuthService<S> {
    inner: S,
    calls: TaskTracker,
}

type ResponseFuture<E> = Pin<Box<dyn Future<Output = Result<http::Response<Body>, E>> + Send>>;

impl<S> Service<http::Request<Body>> for AuthService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = ResponseFuture<S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let path = request.uri().path().to_owned();
        if !UNAUTHENTICATED_PATHS.contains(&path.as_str()) {
            match identify(&request) {
                Ok(identity) => drop(request.extensions_mut().insert(identity)),
                Err(error) => {
                    metrics::count("sampan_unauthenticated_calls_total", &[], 1.0);
                    return Box::pin(std::future::ready(Ok(Status::from(error).into_http())));
                }
            }
        }
        // Only the instance that was polled is ready, so that one is called.
        let next = self.inner.clone();
        let mut ready = std::mem::replace(&mut self.inner, next);
        let lasts = path.starts_with(HEARTBEAT_PATHS);
        let answer = async move {
            let started = Instant::now();
            let answer = tokio::time::timeout(timeout_of(&path), ready.call(request)).await;
            record(&path, started);
            match answer {
                Ok(answer) => answer,
                Err(_) => {
                    let error = ApiError::new(
                        Reason::Timeout,
                        "the request timed out: check whether it took effect before you repeat it",
                    );
                    Ok(Status::from(error).into_http())
                }
            }
        };
        if lasts {
            Box::pin(answer)
        } else {
            Box::pin(self.calls.track_future(answer))
        }
    }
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

fn record(path: &str, started: Instant) {
    // Unknown paths share one label, since clients can make up any number of them.
    let method = path.strip_prefix("/sampan.v1.").unwrap_or("other");
    metrics::observe(
        "sampan_call_seconds",
        &[("method", method)],
        started.elapsed().as_secs_f64(),
    );
}

fn identify(request: &http::Request<Body>) -> Result<Identity, ApiError> {
    let unknown = |why: &str| {
        let how = "use the certificate and key of a context that `sampan up` wrote";
        ApiError::new(Reason::Unauthorized, format!("{why}: {how}"))
    };
    let shown = request
        .extensions()
        .get::<TlsConnectInfo<TcpConnectInfo>>()
        .and_then(TlsConnectInfo::peer_certs);
    let passed_on = request.extensions().get::<ClientCertificate>().map(|passed| &*passed.0);
    let certificate = passed_on.or_else(|| shown.as_ref()?.first());
    let certificate = certificate.ok_or_else(|| unknown("no client certificate was sent"))?;
    let known = LAST.with_borrow(|last| {
        let (read, identity) = last.as_ref()?;
        (read[..] == **certificate).then(|| identity.clone())
    });
    if let Some(identity) = known {
        return Ok(identity);
    }
    let identity = Identity::of_certificate(certificate).map_err(|error| unknown(&error.to_string()))?;
    LAST.set(Some((certificate.to_vec(), identity.clone())));
    Ok(identity)
}

/// Returns the identity of an authenticated caller.
///
/// # Errors
/// `Unauthorized`, if the call is not authenticated.
pub fn caller<T>(request: &tonic::Request<T>) -> Result<Identity, ApiError> {
    let nobody = || ApiError::new(Reason::Unauthorized, "the call is not authenticated");
    request.extensions().get::<Identity>().cloned().ok_or_else(nobody)
}
