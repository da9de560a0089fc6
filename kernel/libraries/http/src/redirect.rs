//! GET requests that follow redirects by a policy. Credentials are sent only to the scheme, host and port of the first URL.
use crate::{Connection, client};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, header::LOCATION};
use http_body_util::Empty;
use hyper::body::Incoming;
use rustls::{
    ClientConfig,
    pki_types::{InvalidDnsNameError, ServerName},
};
use sampan_tls::Proxies;
use std::{io, sync::Arc};
use url::{Origin, Position, Url};

const CREDENTIALS: [&str; 3] = ["authorization", "proxy-authorization", "cookie"];

/// The redirects that are followed. Any other is returned as the response.
#[derive(Clone, Copy, Debug)]
pub enum Policy {
    /// Those to the same scheme, host and port.
    SameOrigin,
    SameHost,
    /// Those to any host with the scheme `https`.
    Https,
}

/// The messages are those of Go's client, which the events of probes show.
#[derive(Debug, thiserror::Error)]
pub enum GetError {
    #[error("dial tcp {0}: {1}")]
    Dial(String, io::Error),
    #[error(transparent)]
    ServerName(#[from] InvalidDnsNameError),
    #[error("tls: {0}")]
    Tls(io::Error),
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Exchange(#[from] hyper::Error),
    /// With the number of requests, of which each was redirected.
    #[error("stopped after {0} redirects")]
    Redirects(usize),
}

/// A GET request on its way through redirects. The caller sets the timeout.
pub struct Get<'a> {
    url: Url,
    first_origin: Origin,
    headers: &'a [(&'a str, &'a str)],
    policy: Policy,
    max_redirects: usize,
    redirects: usize,
}

impl<'a> Get<'a> {
    /// The header `host` is that of each URL, unless `headers` has one.
    pub fn new(url: Url, headers: &'a [(&'a str, &'a str)], policy: Policy, max_redirects: usize) -> Self {
        Get {
            first_origin: url.origin(),
            url,
            headers,
            policy,
            max_redirects,
            redirects: 0,
        }
    }

    /// Returns the URL after the redirects so far.
    pub fn url(&self) -> &Url {
        &self.url
    }

    /// Connects to the server of each URL, and returns the last response.
    pub async fn fetch(&mut self, proxies: &Proxies, tls: &Arc<ClientConfig>) -> Result<Response<Incoming>, GetError> {
        loop {
            let host = self.url.host_str().unwrap_or_default();
            let port = self.url.port_or_known_default().unwrap_or(80);
            let connection = proxies.connect(host, port).await;
            let mut connection = connection.map_err(|error| GetError::Dial(format!("{host}:{port}"), error))?;
            if self.url.scheme() == "https" {
                let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())?;
                let secured = client::start_tls(tls.clone(), name, connection).await;
                connection = secured.map_err(GetError::Tls)?;
            }
            if let Some(response) = self.send(connection).await? {
                return Ok(response);
            }
        }
    }

    /// Sends the request over a connection to the server of [`Get::url`]. Returns `None` after a redirect that is followed:
    /// the request must then be sent again, over a new connection.
    pub fn send(&mut self, connection: Connection) -> BoxFuture<'_, Result<Option<Response<Incoming>>, GetError>> {
        Box::pin(async move {
            let request = self.request()?;
            let response = client::send(connection, request).await?;
            let Some(next) = self.next_url(&response) else {
                return Ok(Some(response));
            };
            self.redirects += 1;
            if self.redirects > self.max_redirects {
                return Err(GetError::Redirects(self.redirects));
            }
            self.url = next;
            Ok(None)
        })
    }

    fn request(&self) -> http::Result<Request<Empty<Bytes>>> {
        let mut request = Request::get(&self.url[Position::BeforePath..Position::AfterQuery]);
        if !self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
            request = request.header("host", &self.url[Position::BeforeHost..Position::AfterPort]);
        }
        let is_first_origin = self.url.origin() == self.first_origin;
        for (name, value) in self.headers {
            if is_first_origin || !CREDENTIALS.iter().any(|secret| name.eq_ignore_ascii_case(secret)) {
                request = request.header(*name, *value);
            }
        }
        request.body(Empty::new())
    }

    fn next_url(&self, response: &Response<Incoming>) -> Option<Url> {
        let location = response.headers().get(LOCATION);
        let location = location.filter(|_| response.status().is_redirection())?;
        let next = self.url.join(location.to_str().ok()?).ok()?;
        let is_allowed = match self.policy {
            Policy::SameOrigin => next.origin() == self.first_origin,
            Policy::SameHost => next.host() == self.url.host(),
            Policy::Https => next.scheme() == "https",
        };
        is_allowed.then_some(next)
    }
}
