//! Sends requests in HTTP/1.1 over a connection that the caller has opened.
use crate::Connection;
use http::{Request, Response};
use hyper::{
    body::{Body, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, pki_types::ServerName};
use std::{error::Error, io, sync::Arc};
use tokio_rustls::TlsConnector;

/// Sends the requests of one connection, one after the other.
pub type Sender<B> = http1::SendRequest<B>;

/// Makes the TLS handshake with a server.
pub async fn start_tls(
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
    plain: Connection,
) -> io::Result<Connection> {
    Ok(Box::new(TlsConnector::from(config).connect(name, plain).await?))
}

/// Returns the sender of a connection, and the future that carries its requests. Dropping the future closes the connection.
pub async fn handshake<B>(
    connection: Connection,
) -> hyper::Result<(Sender<B>, impl Future<Output = hyper::Result<()>> + Send + 'static)>
where
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let (sender, driver) = http1::handshake(TokioIo::new(connection)).await?;
    Ok((sender, driver.with_upgrades()))
}

/// Sends one request, and returns once its response begins. The connection closes when the body ends or is dropped, or with this
/// future if no response has begun.
pub async fn send<B>(connection: Connection, request: Request<B>) -> hyper::Result<Response<Incoming>>
where
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let (mut sender, driver) = handshake(connection).await?;
    // An error of the connection also fails the request or its body.
    tokio::spawn(driver);
    sender.send_request(request).await
}
