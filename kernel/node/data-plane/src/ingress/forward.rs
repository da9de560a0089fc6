//! Sends a request to the backends of its pool, and again where that is safe.
//!
//! Keeps the invariant I1 of `docs/internals/networking.md`.
use super::{
    body::Body,
    error_response,
    metrics::IngressCounter,
    proxy::{Proxy, RequestContext},
    routing::RoutingState,
    upstream::{Upstream, UpstreamError},
};
use crate::held::HeldServices;
use http::{Request, Response};
use hyper::body::{Body as _, Incoming};
use std::{collections::VecDeque, sync::Arc, time::Duration};

/// Times that a request is sent again after a backend may have received it. It may be what ends the backends.
const MAX_REPEATS: usize = 2;

/// Interval at which a waiting request checks whether its backend's node has become silent.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns a copy of a request that may be sent twice: its method is idempotent (RFC 9110, 9.2.2), and it has no body.
fn repeatable(request: &Request<Body>) -> Option<Request<Body>> {
    (request.method().is_idempotent() && request.body().is_end_stream()).then(|| {
        let mut copy = Request::new(Body::empty());
        (*copy.method_mut(), *copy.uri_mut()) = (request.method().clone(), request.uri().clone());
        *copy.headers_mut() = request.headers().clone();
        copy
    })
}

impl Proxy {
    /// Tries the backends of a pool one after the other, until one answers.
    pub async fn forward(
        &self,
        routing: &RoutingState,
        pool: usize,
        mut request: Request<Body>,
        context: &RequestContext,
    ) -> Result<Response<Incoming>, Response<Body>> {
        let name = routing.table.pools().get(&pool).map_or("", |pool| &pool.name);
        let mut backends = VecDeque::from(match self.held.as_ref().filter(|held| held.holds(name)) {
            // Boxed, since few requests wait.
            Some(held) => Box::pin(self.woken_backends(held, name)).await,
            None => routing.backends(pool),
        });
        if backends.is_empty() {
            self.metrics.count(IngressCounter::NoBackend);
            return Err(error_response::no_backend());
        }
        let mut repeats = 0;
        while let Some(backend) = backends.pop_front() {
            let copy = (repeats < MAX_REPEATS).then(|| repeatable(&request)).flatten();
            context.address(&mut request, backend.protocol, backend.address);
            // A backend that has closed one unused connection has probably closed the others.
            let answered = backend.send(request, &self.timeouts, repeats == 0);
            let result = tokio::select! {
                biased;
                result = context.activity.within(context.timeout, answered) => result,
                () = self.superseded(&backend, &backends), if copy.is_some() => Some(Err(UpstreamError::Silent)),
            };
            let Some(result) = result else {
                self.metrics.count(IngressCounter::Late);
                tracing::debug!(pool = name, backend = %backend.address, "a backend did not answer in time");
                return Err(error_response::late());
            };
            request = match result {
                Ok(response) => return Ok(response),
                Err(UpstreamError::Unsent(unsent, why)) => {
                    self.metrics.count(IngressCounter::Unreached);
                    tracing::debug!(pool = name, backend = %backend.address, why, "cannot connect to a backend");
                    *unsent
                }
                Err(error) => {
                    self.metrics.count(IngressCounter::Broken);
                    tracing::debug!(pool = name, backend = %backend.address, %error, "a backend did not answer");
                    let has_answered = matches!(error, UpstreamError::Sent(error) if error.is_parse());
                    backends.push_back(backend);
                    repeats += 1;
                    copy.filter(|_| !has_answered).ok_or_else(error_response::broken)?
                }
            };
            if !backends.is_empty() {
                self.metrics.count(IngressCounter::Retried);
            }
        }
        Err(error_response::unreached())
    }

    /// Returns once another backend is more likely to answer.
    async fn superseded(&self, backend: &Upstream, others: &VecDeque<Arc<Upstream>>) {
        loop {
            tokio::time::sleep(SILENCE_CHECK_INTERVAL).await;
            let avoided = self.routing.read().avoided.clone();
            let own = avoided.of(backend.address.ip());
            if others.iter().any(|other| avoided.of(other.address.ip()) < own) {
                return;
            }
        }
    }

    /// Waits for the first pod of a pool's Service, and returns the backends that the pool has then.
    async fn woken_backends(&self, held: &Arc<HeldServices>, pool: &str) -> Vec<Arc<Upstream>> {
        let backends = || {
            let routing = self.routing.read().clone();
            let number = routing.table.number_of(pool);
            number.map(|number| routing.backends(number)).unwrap_or_default()
        };
        held.wait(pool, || Some(backends().first()?.address)).await;
        backends()
    }
}
