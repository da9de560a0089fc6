//! Interface of filters: components that receive requests before the backends do, and can send requests to the backends
//! of a route.
//!
//! Keeps the invariant I7 of `docs/internals/networking.md`.
use super::{
    body::Body,
    headers,
    proxy::{Proxy, RequestContext},
    routing::RoutingState,
};
use futures::future::BoxFuture;
use http::{Request, Response, Uri, uri::PathAndQuery};
use sampan_wasm::{FilterBody, RequestOrigin};
use std::{pin::Pin, sync::Arc};
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

/// The backends of a route, as a filter uses them.
pub type Onward = Arc<dyn sampan_wasm::Upstream>;

/// The filters of this node. A request whose filter is missing is answered with 503: it never bypasses the filter.
pub trait Filters: Send + Sync + 'static {
    /// Returns the response of a filter, which may send requests `onward`. None: there is no filter of that name.
    fn answer(
        &self,
        name: &str,
        request_target: RequestOrigin,
        request: Request<Body>,
        onward: Onward,
    ) -> Option<BoxFuture<'static, Response<Body>>>;
}

/// A node without filters.
#[derive(Debug)]
pub struct NoFilters;

impl Filters for NoFilters {
    fn answer(
        &self,
        _: &str,
        _: RequestOrigin,
        _: Request<Body>,
        _: Onward,
    ) -> Option<BoxFuture<'static, Response<Body>>> {
        None
    }
}

/// Authority of requests that name no host.
const UNKNOWN_HOST: &str = "host.invalid";

/// Describes a request's target for filters.
pub fn request_target(context: &RequestContext) -> RequestOrigin {
    let authority = context.request_target.authority.as_ref();
    RequestOrigin {
        authority: authority.map_or_else(|| UNKNOWN_HOST.to_owned(), ToString::to_string),
        https: context.client.https,
    }
}

/// The backends of one route, for one request.
pub struct Backends {
    pub proxy: Arc<Proxy>,
    pub routing: Arc<RoutingState>,
    pub pool: usize,
    pub context: Arc<RequestContext>,
    /// The runtime of the connections to backends. Filters run in another one.
    pub runtime: Handle,
}

impl sampan_wasm::Upstream for Backends {
    fn send(&self, request: Request<FilterBody>) -> Pin<Box<dyn Future<Output = Response<FilterBody>> + Send>> {
        let (proxy, routing, context, pool) = (
            self.proxy.clone(),
            self.routing.clone(),
            self.context.clone(),
            self.pool,
        );
        let sent = async move {
            let request = prepared(request, &context);
            let response = match proxy.forward(&routing, pool, request, &context).await {
                Ok(response) => proxy.finish_response(response, &context, None),
                Err(response) => response,
            };
            response.map(Body::for_filter)
        };
        let task = AbortOnDropHandle::new(self.runtime.spawn(sent));
        Box::pin(async move {
            match task.await {
                Ok(response) => response,
                Err(_) => super::error_response::broken().map(Body::for_filter),
            }
        })
    }
}

/// Converts a filter's request to one for a backend. The proxy sets the headers that name the client, whatever the
/// filter has set.
fn prepared(request: Request<FilterBody>, context: &RequestContext) -> Request<Body> {
    let (mut parts, body) = request.into_parts();
    parts.extensions.clear();
    let client = &context.client;
    headers::request(
        &mut parts.headers,
        &context.request_target,
        client.address,
        client.https,
        None,
    );
    context.forwarded.restore(&mut parts.headers);
    let path = parts.uri.path_and_query().cloned();
    parts.uri = Uri::from(path.unwrap_or(PathAndQuery::from_static("/")));
    Request::from_parts(parts, Body::filtered(body))
}
