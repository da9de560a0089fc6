//! Forwards the requests of routes that have timeouts or retries of their own.
//!
//! Keeps the invariant I1 of `docs/internals/networking.md`.
use super::{
    body::Body, client::RequestContext, error_response, forward::Forwarding, forward_error::ForwardError,
    metrics::IngressCounter, observed_body::observed, routing::RoutingState, state::Proxy,
};
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Body as _;
use sampan_node_plugins::ingress::{Forward, Timeouts};
use sampan_wasm::BoxError;
use std::{future::ready, net::SocketAddr, task::Poll, time::Duration};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// Maximum size of a body that is kept for retries, in bytes.
const MAX_KEPT_BODY: u64 = 64 << 10;

/// The limit of silence on a route without limits, so that the connections of lost clients end.
const MAX_SILENCE: Duration = Duration::from_secs(24 * 60 * 60);

/// The response of a backend with its address, or that of the proxy.
type ForwardResult = Result<(Response<Body>, SocketAddr), Response<Body>>;

/// Returns a request with the head of another.
pub fn with_body(request: &Request<Body>, body: Body) -> Request<Body> {
    let mut copy = Request::new(body);
    (*copy.method_mut(), *copy.uri_mut()) = (request.method().clone(), request.uri().clone());
    *copy.headers_mut() = request.headers().clone();
    copy
}

fn limit(milliseconds: Option<u32>) -> Option<Duration> {
    Some(Duration::from_millis(milliseconds?.into())).filter(|time| !time.is_zero())
}

/// Returns the end of the time for a whole request.
pub fn deadline(timeouts: &Timeouts, context: &RequestContext) -> Option<Instant> {
    limit(timeouts.request_ms).map(|time| context.started + time)
}

impl Proxy {
    /// Like [`Proxy::forward`], with the timeouts and retries of a route.
    pub async fn forward_with(
        &self,
        routing: &RoutingState,
        pool: &str,
        mut request: Request<Body>,
        Forward { timeouts, retry, .. }: &Forward,
        context: &RequestContext,
    ) -> ForwardResult {
        let silence = self.silence(timeouts);
        context.client.activity.outlast(silence);
        let how = Forwarding {
            is_login: false,
            client: None,
            timeout: Some(silence),
            preferred: context.backend,
            repeats: retry.is_none(),
        };

        let deadline = deadline(timeouts, context);
        let attempt = |request| {
            let own = limit(timeouts.attempt_ms).map(|time| Instant::now() + time);
            self.attempt(routing, pool, request, &how, own.into_iter().chain(deadline).min())
        };

        let is_small = request
            .body()
            .size_hint()
            .exact()
            .is_some_and(|size| size <= MAX_KEPT_BODY);
        let Some(retry) = retry.as_ref().filter(|_| is_small || request.body().is_end_stream()) else {
            return attempt(request).await.map_err(error_response::unanswered);
        };

        let late = || error_response::unanswered(ForwardError::Late);
        let body = until(deadline, KeptBody::read(request.body_mut()))
            .await
            .ok_or_else(late)?;
        let body = body.map_err(|_| error_response::unanswered(ForwardError::Incomplete))?;

        for _ in 0..retry.attempts {
            let copy = with_body(&request, body.replay());
            match attempt(copy).await {
                Ok(answer) if !retry.statuses.contains(&answer.0.status().as_u16()) => return Ok(answer),
                _ => {}
            }
            until(deadline, sleep(Duration::from_millis(retry.backoff_ms.into()))).await;
            if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                return Err(late());
            }
            self.metrics.count(IngressCounter::Retried);
        }

        attempt(request.map(|_| body.replay()))
            .await
            .map_err(|error| match error {
                // The Gateway API's conformance tests accept no 502 here.
                ForwardError::Broken | ForwardError::Invalid(_) | ForwardError::Unreached => {
                    error_response::text_response(StatusCode::SERVICE_UNAVAILABLE, "the backend failed in each attempt")
                }
                error => error_response::unanswered(error),
            })
    }

    /// Returns the time for which a backend may be silent. The default must not cut a route's other timeouts short.
    fn silence(&self, timeouts: &Timeouts) -> Duration {
        let mut given = [timeouts.idle_ms, timeouts.attempt_ms, timeouts.request_ms].into_iter();
        let first = given.find(Option::is_some);
        first.map_or(self.timeouts.answer, |time| limit(time).unwrap_or(MAX_SILENCE))
    }

    /// Forwards a request once. The deadline also ends the body of the response.
    async fn attempt(
        &self,
        routing: &RoutingState,
        pool: &str,
        request: Request<Body>,
        how: &Forwarding<'_>,
        deadline: Option<Instant>,
    ) -> Result<(Response<Body>, SocketAddr), ForwardError> {
        let Some(answer) = until(deadline, self.forward(routing, pool, request, how)).await else {
            self.metrics.count(IngressCounter::Late);
            return Err(ForwardError::Late);
        };
        let (mut response, backend) = answer?;
        if let Some(deadline) = deadline.filter(|_| response.status() != StatusCode::SWITCHING_PROTOCOLS) {
            response = response.map(|body| ending_at(deadline, body));
        }
        Ok((response, backend))
    }
}

pub async fn until<F: Future>(deadline: Option<Instant>, future: F) -> Option<F::Output> {
    match deadline {
        Some(deadline) => timeout_at(deadline, future).await.ok(),
        None => Some(future.await),
    }
}

fn ending_at(deadline: Instant, body: Body) -> Body {
    let mut timer = Box::pin(sleep_until(deadline));
    observed(body, move |body, cx| match timer.as_mut().poll(cx) {
        Poll::Ready(()) => Poll::Ready(Some(Err("the timeout of the route has passed".into()))),
        Poll::Pending => body.poll_frame(cx),
    })
}

struct KeptBody {
    data: Bytes,
    trailers: Option<HeaderMap>,
}

impl KeptBody {
    async fn read(body: &mut Body) -> Result<Self, BoxError> {
        let mut data = Vec::new();
        let mut trailers = None;
        while let Some(frame) = body.frame().await {
            match frame?.into_data() {
                Ok(piece) => data.extend_from_slice(&piece),
                Err(frame) => trailers = frame.into_trailers().ok(),
            }
        }
        Ok(KeptBody {
            data: data.into(),
            trailers,
        })
    }

    fn replay(&self) -> Body {
        let data = Full::new(self.data.clone()).map_err(BoxError::from);
        Body::filtered(match self.trailers.clone() {
            Some(trailers) => data.with_trailers(ready(Some(Ok(trailers)))).boxed_unsync(),
            None => data.boxed_unsync(),
        })
    }
}
