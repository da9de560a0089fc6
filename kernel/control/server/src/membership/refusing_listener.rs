//! The listener of a server that is no longer part of its cluster: it refuses every call with the reason. Connections are
//! short, so that clients switch to other servers.
use futures::{FutureExt as _, StreamExt as _};
use sampan_api::{ApiError, rpc::objects_server::ObjectsServer};
use sampan_objects::Objects;
use sampan_tls::{Clients, Credentials, TlsIncoming, grpc};
use std::{
    convert::Infallible,
    future::{Ready, ready},
    io,
    net::TcpListener,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body, server::NamedService, transport::Server};
use tonic_health::ServingStatus;
use tower::Service;

/// Maximum age of a connection.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(1);

/// Refuses every call with the reason, until the server closes.
///
/// # Errors
/// If the listener or the certificates cannot be used.
pub async fn serve_unavailable(
    credentials: &Arc<Credentials>,
    closing: CancellationToken,
    listener: TcpListener,
    why: String,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let (health, service) = tonic_health::server::health_reporter();
    for name in ["", <ObjectsServer<Objects> as NamedService>::NAME] {
        health.set_service_status(name, ServingStatus::NotServing).await;
    }
    listener.set_nonblocking(true)?;
    let incoming = sampan_http::listen::incoming(vec![tokio::net::TcpListener::from_std(listener)?]);
    let incoming = TlsIncoming::new(incoming, credentials, Clients::Anybody)?
        .map(Ok)
        .boxed();
    let service = grpc::Service::new(RefuseAll { inner: service, why });
    let settings = Server::builder().max_connection_age(MAX_CONNECTION_AGE);
    grpc::serve(settings, service, incoming, Some(closing.cancelled_owned().boxed()))
        .await
        .map_err(|error| io::Error::other(error).into())
}

/// Refuses all calls except health checks.
#[derive(Clone)]
struct RefuseAll<S> {
    inner: S,
    why: String,
}

impl<S> Service<http::Request<Body>> for RefuseAll<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = futures::future::Either<S::Future, Ready<Result<http::Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path().starts_with("/grpc.health.v1.Health/") {
            return self.inner.call(request).left_future();
        }
        let refusal = Status::from(ApiError::unavailable(&*self.why)).into_http();
        ready(Ok(refusal)).right_future()
    }
}
