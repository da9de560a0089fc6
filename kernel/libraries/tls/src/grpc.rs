//! Opens and serves gRPC connections. Connectors and services are boxed here, so that HTTP/2 is compiled once, and optimised for
//! speed also where the caller is optimised for size.
use crate::{ByteStream, Coalescing, Socket};
use futures::{TryStreamExt, future::BoxFuture, stream::BoxStream};
use http::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use std::{convert::Infallible, io};
use tokio_rustls::server::TlsStream;
use tonic::{
    body::Body,
    transport::{Channel, Endpoint, Error, Server},
};
use tower::{
    BoxError, ServiceExt,
    util::{BoxCloneService, BoxService},
};

/// Answers the requests of a server.
pub type Service = BoxCloneService<Request<Body>, Response<Body>, Infallible>;

/// Opens the connections of a channel.
pub struct Connector(BoxService<Uri, TokioIo<Box<dyn ByteStream>>, BoxError>);

impl Connector {
    pub fn new<C, S>(connector: C) -> Self
    where
        C: tower::Service<Uri, Response = TokioIo<S>, Error: Into<BoxError>, Future: Send> + Send + 'static,
        S: ByteStream + 'static,
    {
        let erase = |stream: TokioIo<S>| TokioIo::new(Box::new(stream.into_inner()) as Box<dyn ByteStream>);
        Connector(BoxService::new(connector.map_response(erase).map_err(Into::into)))
    }

    /// Returns a channel once its first connection is open.
    pub fn connect(self, endpoint: &Endpoint) -> BoxFuture<'_, Result<Channel, Error>> {
        Box::pin(endpoint.connect_with_connector(self.0))
    }

    /// Returns a channel that connects at its first call.
    pub fn connect_lazy(self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self.0)
    }
}

/// Connects to the TCP address or the Unix socket that the endpoint names.
pub fn connect(endpoint: &Endpoint) -> BoxFuture<'_, Result<Channel, Error>> {
    Box::pin(endpoint.connect())
}

/// Serves connections. After `shutdown` the server accepts no more, and waits for the open ones to complete their calls.
pub fn serve(
    settings: Server,
    service: Service,
    incoming: BoxStream<'static, io::Result<TlsStream<Socket>>>,
    shutdown: Option<BoxFuture<'static, ()>>,
) -> BoxFuture<'static, Result<(), Error>> {
    let incoming = incoming.map_ok(Coalescing::new);
    match shutdown {
        Some(shutdown) => Box::pin(settings.serve_with_incoming_shutdown(service, incoming, shutdown)),
        None => Box::pin(settings.serve_with_incoming(service, incoming)),
    }
}
