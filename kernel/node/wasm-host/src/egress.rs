//! Outgoing requests: of a workload, by HTTP/1.1 or HTTPS from the pod's network or to another component of its
//! application; of a filter, to its backend.
pub(crate) mod proxy;
mod resolver;
pub(crate) mod shared;
mod source;
pub(crate) mod tls;
pub(crate) mod upstream;

use crate::allowlist::Access;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{
    Request, Response, Uri,
    body::{Body, Frame, Incoming, SizeHint},
};
use proxy::{Connected, Proxies, Proxy};
use sampan_http::{Connection, client};
use std::{
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    net::TcpStream,
    time::{Instant, Sleep, timeout},
};
use upstream::UpstreamSender;
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpHooks};

/// Timeout of requests for which the workload sets none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// The host by which a Spin component reaches the routes of its application.
pub const SELF_HOST: &str = "self.alt";

/// Drives a connection while its response is read.
pub(crate) type Drive = Box<dyn Future<Output = Result<(), Error>> + Send>;

/// The response to an outgoing request.
pub(crate) type Sent = Box<dyn Future<Output = Result<(Response<WasiBody>, Drive), Error>> + Send>;

pub(crate) type Responding = Pin<Box<dyn Future<Output = Response<WasiBody>> + Send>>;

/// The Spin application of which a component is a part.
pub(crate) trait Application: Send + Sync {
    /// Passes a request to a component, or to the route of its path.
    fn call(self: Arc<Self>, component: Option<String>, request: Request<WasiBody>) -> Responding;
}

/// Where outgoing requests are sent.
pub(crate) enum Egress {
    Network(Network),
    Upstream(UpstreamSender),
}

pub(crate) struct Network {
    /// None: all hosts are allowed.
    pub access: Option<Arc<Access>>,
    pub proxies: Option<Arc<Proxies>>,
    pub application: Option<Weak<dyn Application>>,
}

impl Egress {
    pub fn is_in_application(&self) -> bool {
        matches!(self, Egress::Network(network) if network.application.is_some())
    }

    pub fn access(&self) -> Option<Arc<Access>> {
        match self {
            Egress::Network(network) => network.access.clone(),
            Egress::Upstream(_) => None,
        }
    }
}

/// Returns the host and the port of a URI, and whether it has TLS.
fn destination(uri: &Uri) -> Result<(String, u16, bool), Error> {
    let secure = uri.scheme() == Some(&http::uri::Scheme::HTTPS);
    let host = uri.host().ok_or(Error::HttpRequestUriInvalid)?;
    let port = uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
    Ok((host.trim_matches(['[', ']']).to_ascii_lowercase(), port, secure))
}

impl Network {
    fn send(&self, mut request: Request<WasiBody>, options: RequestOptions) -> Result<Sent, Error> {
        // For a URL without a host, older SDKs of Spin set the authority `:80` or `:443`.
        if self.application.is_some() && request.uri().host() == Some("") {
            let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
            let own = format!("http://{SELF_HOST}{path}").parse();
            *request.uri_mut() = own.map_err(|_| Error::HttpRequestUriInvalid)?;
        }

        let (host, port, secure) = destination(request.uri())?;
        let scheme = if secure { "https" } else { "http" };
        let component = host.strip_suffix(".spin.internal").map(str::to_owned);
        let is_internal = component.is_some() || matches!(host.as_str(), "self" | SELF_HOST);
        let application = self
            .application
            .as_ref()
            .filter(|_| is_internal)
            .and_then(Weak::upgrade);

        let allowed = self.access.as_ref().is_none_or(|access| match application {
            Some(_) if component.is_none() => access.may_call_self(port),
            Some(_) => access.may_call(scheme, &host, port),
            None => access.may_request(scheme, &host, port),
        });
        if !allowed {
            return Err(Error::HttpRequestDenied);
        }

        let Some(application) = application else {
            let proxy = self
                .proxies
                .as_ref()
                .map_or(Ok(None), |all| all.select(&host, port, secure))?;
            return Ok(Box::new(send(request, options, host, port, secure, proxy)));
        };

        Ok(Box::new(async move {
            let done: Drive = Box::new(async { Ok(()) });
            Ok((application.call(component, request).await, done))
        }))
    }
}

impl WasiHttpHooks for Egress {
    fn default_scheme(&mut self) -> Option<http::uri::Scheme> {
        Some(http::uri::Scheme::HTTP)
    }

    fn send_request(&mut self, request: Request<WasiBody>, options: Option<RequestOptions>, _sent: Drive) -> Sent {
        match self {
            Egress::Network(network) => network
                .send(request, options.unwrap_or_default())
                .unwrap_or_else(|error| Box::new(async { Err(error) })),
            Egress::Upstream(pass) => pass.send(request),
        }
    }
}

async fn send(
    mut request: Request<WasiBody>,
    options: RequestOptions,
    host: String,
    port: u16,
    secure: bool,
    proxy: Option<Proxy>,
) -> Result<(Response<WasiBody>, Drive), Error> {
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    *request.uri_mut() = path.parse::<Uri>().map_err(|_| Error::HttpRequestUriInvalid)?;

    let connecting = timeout(options.connect_timeout.unwrap_or(DEFAULT_TIMEOUT), async {
        match proxy {
            Some(proxy) => Box::pin(proxy.connect(&mut request, host, secure)).await,
            None => connect(host, port, secure).await.map(Connected::Open),
        }
    });
    let stream = match connecting.await.map_err(|_| Error::ConnectionTimeout)?? {
        Connected::Open(stream) => stream,
        Connected::Busy(response) => return Ok((*response, Box::new(async { Ok(()) }))),
    };
    let (mut sender, connection) = client::handshake(stream).await?;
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

pub(crate) async fn connect(host: String, port: u16, secure: bool) -> Result<Connection, Error> {
    let stream = match shared::SharedNetwork::get() {
        Some(network) => Box::pin(network.connect(&host, port)).await,
        None => TcpStream::connect((host.as_str(), port)).await,
    };
    let stream = stream.map_err(Error::Connect)?;
    // Small requests should not wait for more data.
    let _ = stream.set_nodelay(true);
    if secure {
        return tls::handshake(host, Box::new(stream)).await;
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
