//! Outgoing requests: of a workload, by HTTP/1.1 or HTTPS from the pod's network; of a filter, to its backend.
mod tls;

use super::filter::UpstreamSender;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{
    Request, Response, Uri,
    body::{Body, Frame, Incoming, SizeHint},
    client::conn::http1,
};
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::{Instant, Sleep, timeout},
};
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpHooks, io::TokioIo};

/// Timeout of requests for which the workload sets none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Drives a connection while its response is read.
pub(crate) type Drive = Box<dyn Future<Output = Result<(), Error>> + Send>;

/// The response to an outgoing request.
pub(crate) type Sent = Box<dyn Future<Output = Result<(Response<WasiBody>, Drive), Error>> + Send>;

/// Where outgoing requests are sent.
pub(crate) enum Egress {
    Network,
    Upstream(UpstreamSender),
}

impl WasiHttpHooks for Egress {
    fn default_scheme(&mut self) -> Option<http::uri::Scheme> {
        Some(http::uri::Scheme::HTTP)
    }

    fn send_request(&mut self, request: Request<WasiBody>, options: Option<RequestOptions>, _sent: Drive) -> Sent {
        match self {
            Egress::Network => Box::new(send(request, options.unwrap_or_default())),
            Egress::Upstream(pass) => pass.send(request),
        }
    }
}

async fn send(mut request: Request<WasiBody>, options: RequestOptions) -> Result<(Response<WasiBody>, Drive), Error> {
    let secure = request.uri().scheme() == Some(&http::uri::Scheme::HTTPS);
    let authority = request.uri().authority().ok_or(Error::HttpRequestUriInvalid)?;
    let host = authority
        .host()
        .trim_start_matches('[')
        .trim_end_matches(']')
        .to_owned();
    let port = authority.port_u16().unwrap_or(if secure { 443 } else { 80 });
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    *request.uri_mut() = path.parse::<Uri>().map_err(|_| Error::HttpRequestUriInvalid)?;

    let connecting = timeout(
        options.connect_timeout.unwrap_or(DEFAULT_TIMEOUT),
        connect(host, port, secure),
    );
    let stream = connecting.await.map_err(|_| Error::ConnectionTimeout)??;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Ends with the response's body, or when the workload drops it.
    let driver = wasmtime_wasi::runtime::spawn(connection);
    let response = timeout(
        options.first_byte_timeout.unwrap_or(DEFAULT_TIMEOUT),
        sender.send_request(request),
    );
    let response = response.await.map_err(|_| Error::ConnectionReadTimeout)??;
    let between = options.between_bytes_timeout.unwrap_or(DEFAULT_TIMEOUT);
    let response = response.map(|body| TimeoutBody::new(body, between).boxed_unsync());
    Ok((response, Box::new(async move { driver.await.map_err(Error::from) })))
}

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

async fn connect(host: String, port: u16, secure: bool) -> Result<Box<dyn Stream>, Error> {
    let stream = TcpStream::connect((host.as_str(), port))
        .await
        .map_err(Error::Connect)?;
    // Small requests should not wait for more data.
    let _ = stream.set_nodelay(true);
    if secure {
        return Ok(Box::new(tls::handshake(host, stream).await?));
    }
    Ok(Box::new(stream))
}

/// A body that fails if no data arrives in time.
struct TimeoutBody {
    body: Incoming,
    between: Duration,
    until: Pin<Box<Sleep>>,
}

impl TimeoutBody {
    fn new(body: Incoming, between: Duration) -> Self {
        TimeoutBody {
            body,
            between,
            until: Box::pin(tokio::time::sleep(between)),
        }
    }
}

impl Body for TimeoutBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            let until = Instant::now() + self.between;
            self.until.as_mut().reset(until);
            return Poll::Ready(frame.map(|frame| frame.map_err(Error::from)));
        }
        ready!(self.until.as_mut().poll(cx));
        Poll::Ready(Some(Err(Error::ConnectionReadTimeout)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
