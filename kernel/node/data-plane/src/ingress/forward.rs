//! Sends a request to the backends of its pool, and again where that is safe.
//!
//! Keeps the invariants I1 and I11 of `docs/internals/networking.md`.
use super::{
    activity::ActivityTimer,
    backend_tls,
    body::Body,
    draw::Draw,
    exchange::UpstreamError,
    forward_error::ForwardError,
    headers::{self, PreparedHeaders},
    metrics::IngressCounter,
    pool::{BackendPool, Backends},
    routing::RoutingState,
    state::Proxy,
    upstream::{HandshakeError, Upstream},
};
use crate::{Subject, held::HeldServices};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use hyper::body::Body as _;
use sampan_node_plugins::ingress::is_public_port;
use sampan_wasm::BoxError;
use std::{collections::VecDeque, net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until};

/// Times that a request is sent again after a backend may have received it. It may be what ends the backends.
const MAX_REPEATS: usize = 2;

/// Interval at which a waiting request checks whether its backend's node has become silent.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A request gets this header (RFC 8586) each time it leaves the cluster's ranges, and at most so often.
const CDN_LOOP: (HeaderName, &str) = (HeaderName::from_static("cdn-loop"), "sampan");
const MAX_HOPS: usize = 8;

/// Minimum time between two warnings about handshakes with backends.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

fn count_hop(headers: &mut HeaderMap) -> Result<(), ForwardError> {
    let (name, own) = CDN_LOOP;
    if headers::items(headers, name.clone(), b',')
        .filter(|hop| *hop == own.as_bytes())
        .count()
        >= MAX_HOPS
    {
        return Err(ForwardError::Loop);
    }
    headers.append(name, HeaderValue::from_static(own));
    Ok(())
}

/// The options of [`Proxy::forward`].
#[derive(Clone, Copy, Debug)]
pub struct Forwarding<'a> {
    /// Limit of the wait for a response, counted from the last piece of the request.
    pub timeout: Option<Duration>,
    /// The backend that comes first, if it is healthy.
    pub preferred: Option<SocketAddr>,
    /// A request that a backend may have received is sent again, where that is safe.
    pub repeats: bool,
    /// The pool is that of an authentication server, which may always be outside the cluster.
    pub is_login: bool,
    /// The headers that name the client, if the request still lacks them.
    pub client: Option<&'a PreparedHeaders>,
}

impl Proxy {
    /// Tries the backends of a pool one after the other, and returns the first response with its backend's address. The
    /// request's URI has only a path and a query.
    pub async fn forward(
        &self,
        routing: &RoutingState,
        pool: &str,
        mut request: Request<Body>,
        how: &Forwarding<'_>,
    ) -> Result<(Response<Body>, SocketAddr), ForwardError> {
        let backends = self.backends(routing, pool).await?;
        let (preferred, mut draw) = if routing.trials.is_empty() {
            (how.preferred, None)
        } else {
            Draw::choose((routing, &self.routing), pool, &backends, &request, how.preferred)
        };
        let mut backends = if how.is_login {
            self.reachable_in_order(routing, &backends, preferred, true)?
        } else {
            self.allowed_in_order(routing, pool, &backends, preferred)?
        };
        if !backends.iter().all(|one| self.is_in_cluster_ranges(one)) {
            count_hop(request.headers_mut())?;
        }

        let upload = (!request.body().is_end_stream()).then(|| request.body_mut().track());
        // RFC 9110, 9.2.2.
        let is_repeatable = how.repeats && request.method().is_idempotent() && upload.is_none();

        let mut repeats = 0;
        let mut failure = ForwardError::Unreached;
        while let Some(backend) = backends.pop_front() {
            let may_repeat = is_repeatable && repeats < MAX_REPEATS;
            let draw = draw.take().filter(|draw| draw.backend == backend.address);
            let result = tokio::select! {
                biased;
                // A backend that has closed one unused connection has probably closed the others.
                result = backend.send(&self.certificates, &self.timeouts, &mut request, how.client, repeats == 0) => result,
                error = self.given_up(backend, may_repeat.then_some(&backends), how, upload.as_deref(), draw.as_deref()) => Err(error),
            };

            let is_incomplete = result.is_err() && upload.as_deref().is_some_and(ActivityTimer::has_failed);
            match draw {
                Some(draw) if is_incomplete => draw.discard(),
                Some(draw) => draw.finish(&result),
                None => {}
            }

            match result {
                Ok(response) => {
                    backend.outcomes.succeeded();
                    return Ok((response, backend.address));
                }
                Err(_) if is_incomplete => return Err(ForwardError::Incomplete),
                Err(UpstreamError::Late) => {
                    self.count_late(pool, backend);
                    return Err(ForwardError::Late);
                }
                Err(UpstreamError::Unsent(error)) => {
                    self.count_unreached(pool, backend, &error);
                    if error.is::<HandshakeError>() {
                        failure = ForwardError::Handshake;
                    }
                }
                Err(error) => {
                    self.count_broken(pool, backend, &error);
                    if let UpstreamError::Invalid(why) = error {
                        return Err(ForwardError::Invalid(why));
                    }
                    if !may_repeat {
                        return Err(ForwardError::Broken);
                    }
                    backends.push_back(backend);
                    repeats += 1;
                }
            }
            if !backends.is_empty() {
                self.metrics.count(IngressCounter::Retried);
            }
        }
        Err(failure)
    }

    fn is_in_cluster_ranges(&self, backend: &Upstream) -> bool {
        self.cluster_ranges
            .iter()
            .any(|range| range.contains(&backend.address.ip()))
    }

    /// Orders a pool's backends, without those that are neither pods, Services nor nodes if the cluster allows no others.
    pub fn allowed_in_order<'a>(
        &self,
        routing: &RoutingState,
        pool: &str,
        backends: &'a Backends,
        preferred: Option<SocketAddr>,
    ) -> Result<VecDeque<&'a Upstream>, ForwardError> {
        let Some(nodes) = &routing.only_nodes else {
            return self.reachable_in_order(routing, backends, preferred, false);
        };
        let is_by_name = routing.pools.get(pool).is_some_and(|pool| pool.dns.is_some());
        let is_inside =
            |one: &Upstream| !is_by_name && (self.is_in_cluster_ranges(one) || nodes.contains(&one.address.ip()));
        let order = backends.in_order(&routing.avoided, preferred, &is_inside);
        (!order.is_empty()).then_some(order).ok_or(ForwardError::Outside)
    }

    /// Orders a pool's backends, without those at which a name from outside leads into the cluster.
    fn reachable_in_order<'a>(
        &self,
        routing: &RoutingState,
        backends: &'a Backends,
        preferred: Option<SocketAddr>,
        is_login: bool,
    ) -> Result<VecDeque<&'a Upstream>, ForwardError> {
        if !backends.is_outside_name {
            return Ok(backends.in_order(&routing.avoided, preferred, &|_| true));
        }

        let is_allowed = |one: &Upstream| {
            let port = one.address.port();
            let is_public = is_login && (is_public_port(port) || Some(port) == self.https_port);
            !self.is_in_cluster_ranges(one) && (is_public || !routing.cluster_addresses.contains(&one.address.ip()))
        };
        let order = backends.in_order(&routing.avoided, preferred, &is_allowed);
        (!order.is_empty()).then_some(order).ok_or(ForwardError::Inside)
    }

    fn count_failure(&self, pool: &str, backend: &Upstream, cause: &str) {
        let subject = || Subject::Backend(pool.to_owned(), backend.address);
        self.failures.record(&backend.outcomes, &subject, cause);
    }

    fn count_late(&self, pool: &str, backend: &Upstream) {
        self.metrics.count(IngressCounter::Late);
        self.count_failure(pool, backend, "it does not answer in time");
        tracing::debug!(pool, backend = %backend.address, "a backend did not answer in time");
    }

    fn count_broken(&self, pool: &str, backend: &Upstream, error: &UpstreamError) {
        self.metrics.count(IngressCounter::Broken);
        self.count_failure(pool, backend, &error.to_string());
        tracing::debug!(pool, backend = %backend.address, %error, "a backend did not answer");
    }

    pub fn count_unreached(&self, pool: &str, backend: &Upstream, error: &BoxError) {
        self.metrics.count(IngressCounter::Unreached);
        self.count_failure(pool, backend, &error.to_string());
        let mut warned = self.warned.lock();
        if error.is::<HandshakeError>() && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            drop(warned);
            return tracing::warn!(pool, backend = %backend.address, %error, "cannot connect to a backend");
        }
        tracing::debug!(pool, backend = %backend.address, %error, "cannot connect to a backend");
    }

    /// Returns once a backend's time is up, or one of `others` is more likely to answer.
    async fn given_up(
        &self,
        backend: &Upstream,
        others: Option<&VecDeque<&Upstream>>,
        how: &Forwarding<'_>,
        upload: Option<&ActivityTimer>,
        draw: Option<&Draw<'_>>,
    ) -> UpstreamError {
        let started = Instant::now();
        let mut now = started;
        loop {
            let silence = now - upload.map_or(started, |upload| upload.last().max(started));
            let left = how.timeout.unwrap_or(Duration::MAX).saturating_sub(silence);
            if left.is_zero() {
                return UpstreamError::Late;
            }
            sleep_until(now + left.min(SILENCE_CHECK_INTERVAL)).await;
            if let Some(draw) = draw {
                draw.check_time();
            }

            let avoided = self.routing.read().avoided.clone();
            let own = avoided.of(backend.address.ip());
            if others
                .into_iter()
                .flatten()
                .any(|other| avoided.of(other.address.ip()) < own)
            {
                return UpstreamError::Sent("its node has become silent".into());
            }
            now = Instant::now();
        }
    }

    /// Returns the backends of a pool, at least one. It wakes the pool's Service, and resolves its name.
    pub async fn backends(&self, routing: &RoutingState, name: &str) -> Result<Arc<Backends>, ForwardError> {
        let woken;
        let pool = match self.held.as_ref().filter(|held| held.holds(name)) {
            // Boxed, since few requests wait.
            Some(held) => {
                woken = Box::pin(self.woken(held, name)).await;
                woken.as_ref()
            }
            None => routing.pools.get(name),
        };
        if let Some(pool) = pool.filter(|pool| pool.dns.is_some() || pool.tls.is_some()) {
            Box::pin(self.prepare(pool)).await;
        }
        let error = match pool.map(|pool| (pool.backends(), &pool.dns)) {
            Some((backends, _)) if !backends.is_empty() => return Ok(backends),
            Some((backends, _)) if backends.has_forbidden => ForwardError::Forbidden,
            Some((_, Some(_))) => ForwardError::Unresolved,
            _ => ForwardError::NoBackend,
        };
        self.metrics.count(IngressCounter::NoBackend);
        Err(error)
    }

    async fn prepare(&self, pool: &BackendPool) {
        pool.resolve(&self.resolver, self.may_be_backend).await;
        if let Some(tls) = &pool.tls {
            self.certificates
                .arrival(|store| backend_tls::is_complete(tls, store))
                .await;
        }
    }

    /// Waits for the first pod of a pool's Service, and returns the pool as it is then.
    async fn woken(&self, held: &Arc<HeldServices>, pool: &str) -> Option<Arc<BackendPool>> {
        held.wait(pool, || self.routing.read().addresses(pool).next()).await;
        self.routing.read().pools.get(pool).cloned()
    }
}
