//! Forwards requests of a filter, and tracks the transfer of bodies.
use super::{Drive, Sent};
use bytes::Bytes;
use http::uri::Authority;
use http_body_util::{BodyExt, combinators::UnsyncBoxBody};
use hyper::{Request, Response, body::Body};
use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use wasmtime_wasi_http::{Error, WasiBody};

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Body of a request to a filter and of its response.
pub type FilterBody = UnsyncBoxBody<Bytes, BoxError>;

/// The backend of a filter.
pub trait Upstream: Send + Sync + 'static {
    /// Forwards a request. A backend that does not respond results in an error response.
    fn send(&self, request: Request<FilterBody>) -> Pin<Box<dyn Future<Output = Response<FilterBody>> + Send>>;
}

/// Records when data of a request or its response was last transferred.
pub struct IdleTimer {
    start: Instant,
    /// Milliseconds since the start.
    last: AtomicU64,
}

impl IdleTimer {
    pub fn begin() -> Arc<Self> {
        Arc::new(IdleTimer {
            start: Instant::now(),
            last: AtomicU64::new(0),
        })
    }

    fn record_transfer(&self) {
        let since = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last.store(since, Ordering::Relaxed);
    }

    /// Returns the time since the last transfer.
    pub fn idle_time(&self) -> Duration {
        let last = Duration::from_millis(self.last.load(Ordering::Relaxed));
        self.start.elapsed().saturating_sub(last)
    }

    /// Waits until nothing was transferred for this long.
    pub async fn until_idle_for(&self, limit: Duration) {
        while let Some(left) = limit.checked_sub(self.idle_time()).filter(|left| !left.is_zero()) {
            tokio::time::sleep(left).await;
        }
    }
}

/// Forwards requests to the filter's backend.
pub(crate) struct UpstreamSender {
    pub authority: Authority,
    pub https: bool,
    pub onward: Arc<dyn Upstream>,
    /// Number of requests that may still be forwarded.
    pub left: u32,
    pub idle_timer: Arc<IdleTimer>,
}

impl UpstreamSender {
    pub fn send(&mut self, request: Request<WasiBody>) -> Sent {
        if !self.is_ours(&request) {
            return Box::new(async { Err(Error::HttpRequestDenied) });
        }
        let Some(left) = self.left.checked_sub(1) else {
            return Box::new(async { Err(Error::ConnectionLimitReached) });
        };
        self.left = left;
        let onward = self.onward.clone();
        let idle_timer = self.idle_timer.clone();
        Box::new(async move {
            let response = onward.send(request.map(|body| outward(body, &idle_timer))).await;
            idle_timer.record_transfer();
            let done: Drive = Box::new(async { Ok(()) });
            Ok((response.map(|body| inward(body, &idle_timer)), done))
        })
    }

    /// Returns true if the request is for the original authority.
    fn is_ours(&self, request: &Request<WasiBody>) -> bool {
        let port = |authority: &Authority| authority.port_u16().unwrap_or(if self.https { 443 } else { 80 });
        request.uri().authority().is_some_and(|to| {
            to.host().eq_ignore_ascii_case(self.authority.host()) && port(to) == port(&self.authority)
        })
    }
}

/// Wraps a body that the filter reads.
pub fn inward<B>(body: B, idle_timer: &Arc<IdleTimer>) -> WasiBody
where
    B: Body<Data = Bytes, Error = BoxError> + Send + 'static,
{
    let idle_timer = idle_timer.clone();
    let watched = body.map_frame(move |frame| {
        idle_timer.record_transfer();
        frame
    });
    watched
        .map_err(|error| Error::InternalError(Some(error.to_string())))
        .boxed_unsync()
}

/// Wraps a body that the filter writes.
pub fn outward(body: WasiBody, idle_timer: &Arc<IdleTimer>) -> FilterBody {
    let idle_timer = idle_timer.clone();
    let watched = body.map_frame(move |frame| {
        idle_timer.record_transfer();
        frame
    });
    watched
        .map_err(|error| {
            BoxError::from(io::Error::other(format!(
                "the filter ended before its response: {error:?}"
            )))
        })
        .boxed_unsync()
}
