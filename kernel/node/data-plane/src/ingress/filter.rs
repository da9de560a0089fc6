//! Passes a request to its route's filter, and the filter's requests to the backends.
//!
//! Keeps the invariant I7 of `docs/internals/networking.md`.
use super::{
    body::Body,
    client::RequestContext,
    error_response,
    forward_error::ForwardError,
    headers::{self, Pinned},
    metrics::IngressCounter,
    proxy::{Routed, take},
    request_target,
    route::CompiledRoute,
    routing::RoutingState,
    slots::ConnectionSlots,
    state::Proxy,
};
use http::{Request, Response, header};
use sampan_wasm::{FilterBody, FilterLimits, RequestOrigin};
use std::{
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

/// Authority of requests that name no host.
const UNKNOWN_HOST: &str = "host.invalid";

/// Time after which a request may lose its instance of a filter to another client's, which waits longer than this.
const SLOW_REQUEST: Duration = Duration::from_secs(2);

impl Proxy {
    /// Keeps the slow requests of one client from holding all instances of a filter.
    pub fn share_filters(&self) {
        let instances = FilterLimits::default().turns;
        let slow = Instant::now() - SLOW_REQUEST;
        self.filtered.lock().retain(|_, requests| {
            requests.share(instances, slow, &self.metrics);
            Arc::strong_count(requests) > 1
        });
    }
}

impl Routed<'_> {
    /// Passes a request to the filter in a slot, which may send requests to the target with this number.
    pub async fn filter(
        self,
        slot: &str,
        target: usize,
        request: &mut Request<Body>,
        context: &mut RequestContext,
    ) -> Response<Body> {
        let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let origin = RequestOrigin {
            authority: host.unwrap_or(UNKNOWN_HOST).to_owned(),
            https: context.client.https,
        };

        let onward = Arc::new(Backends {
            proxy: self.proxy.clone(),
            routing: self.routing.clone(),
            route: self.route.clone(),
            target,
            context: context.clone(),
            pinned: Pinned::of(request.headers()),
            runtime: Handle::current(),
        });

        // The filter may ask no backend, or several.
        context.backend = None;
        request.extensions_mut().clear();
        let Some(answered) = self.proxy.filters.answer(slot, origin, take(request), onward) else {
            self.proxy.metrics.count(IngressCounter::NoFilter);
            return error_response::no_filter();
        };

        let requests = self
            .proxy
            .filtered
            .lock()
            .entry(slot.to_owned())
            .or_insert_with(|| ConnectionSlots::new(usize::MAX))
            .clone();

        let counted = requests.take(context.client.slot.holder.for_request(), &self.proxy.metrics);
        let mut response = answered.await;
        headers::response(response.headers_mut(), None);
        response.map(|body| body.holding(counted))
    }
}

/// The target of one request.
struct Backends {
    proxy: Arc<Proxy>,
    routing: Arc<RoutingState>,
    route: Arc<CompiledRoute>,
    target: usize,
    context: RequestContext,
    pinned: Pinned,
    /// The runtime of the connections to backends. Filters run in another one.
    runtime: Handle,
}

impl sampan_wasm::Upstream for Backends {
    fn send(&self, request: Request<FilterBody>) -> Pin<Box<dyn Future<Output = Response<FilterBody>> + Send>> {
        let (mut head, body) = request.into_parts();
        request_target::to_origin_form(&mut head);
        self.pinned.restore(&mut head.headers);
        let mut request = Request::from_parts(head, Body::filtered(body));
        let proxy = self.proxy.clone();
        let routing = self.routing.clone();
        let route = self.route.clone();
        let target = self.target;
        let mut context = self.context.clone();
        let task = AbortOnDropHandle::new(self.runtime.spawn(async move {
            let routed = Routed {
                proxy: &proxy,
                routing: &routing,
                route: &route,
            };
            routed.act(target, &mut request, &mut context).await
        }));
        Box::pin(async move {
            let response = task
                .await
                .unwrap_or_else(|_| error_response::unanswered(ForwardError::Broken));
            response.map(Body::for_filter)
        })
    }
}
