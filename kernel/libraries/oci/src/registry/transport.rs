//! The HTTP client of a registry: its authorities, its proxy and its timeouts.

use super::{CONNECT_TIMEOUT, Registry, RequestFailure, failure};
use crate::{
    error::{ImageError, Result, blocking},
    pull_options::PullOptions,
    retry_times::Caller,
};
use bytes::Bytes;
use reqwest::{Body, Client, RequestBuilder, Response, StatusCode, Url, redirect::Policy};
use sampan_tls::{Proxies, Proxy};
use std::time::Duration;
use tokio::time::timeout;

/// Timeout between two pieces of a response. The client's own would include the time of an upload.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Transfers that are slower than this are cancelled. Bytes per second.
const MIN_THROUGHPUT: u64 = 16 << 10;

/// Returns the time that the slowest link takes for a number of bytes.
pub fn transfer_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / MIN_THROUGHPUT)
}

/// Creates a client for all origins: a registry without TLS may redirect to a store with TLS, and one on loopback to a store
/// behind the proxy.
pub(super) async fn client(options: &PullOptions) -> Result<Client> {
    let paths = options.extra_ca.clone();
    let proxies = options.proxies.clone();
    blocking(move || {
        let mut authorities = sampan_tls::machine_authorities();
        for path in &paths {
            let pem = std::fs::read(path).map_err(|error| ImageError::io("reading certificates", path, error))?;
            let found = sampan_tls::authorities_in(&pem);
            if found.is_empty() {
                let what = format!("certificates {}", path.display());
                return Err(ImageError::malformed(what, "the file has no certificate in PEM format"));
            }
            authorities.extend(found);
        }
        let tls = sampan_tls::trusting(authorities).map_err(|error| ImageError::malformed("HTTP client", error))?;
        Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(Policy::none())
            .user_agent(concat!("sampan/", env!("CARGO_PKG_VERSION")))
            .proxy(reqwest::Proxy::custom(move |url| Some(proxy_for(&proxies, url)?.url)))
            .tls_backend_preconfigured(tls)
            .build()
            .map_err(|error| ImageError::malformed("HTTP client", sampan_tls::origin(&error)))
    })
    .await
}

fn proxy_for(proxies: &Proxies, url: &Url) -> Option<Proxy> {
    proxies.choose(url.scheme() == "https", url.host_str()?, url.port_or_known_default()?)
}

/// Sends a request without credentials to find out whether the host speaks plain HTTP. Unless a registry answers it,
/// the client uses TLS.
pub(super) async fn speaks_plain_http(client: &Client, host: &str) -> bool {
    match client
        .get(format!("http://{host}/v2/"))
        .timeout(READ_TIMEOUT)
        .send()
        .await
    {
        Ok(response) => response.status() != StatusCode::BAD_REQUEST,
        Err(error) => error.is_connect(),
    }
}

impl Registry {
    pub(super) fn caller(&self) -> Caller {
        (self.image.name(), self.credentials.secret.is_some())
    }

    /// Sends one request, unless the registry has asked for a delay.
    pub(super) async fn execute(&self, request: RequestBuilder) -> Result<Response, RequestFailure> {
        if let Some(delay) = self.retry_times.remaining(&self.caller()) {
            let reason = "it is busy or limits its requests, and has asked for a delay with Retry-After";
            let mut failure = self.unreachable(reason).transient();
            failure.after = Some(delay);
            return Err(failure);
        }
        let request = request
            .build()
            .map_err(|error| failure::of_transport(self.name(), &error))?;
        let bytes = request.body().and_then(Body::as_bytes).map_or(0, <[u8]>::len);
        let url = request.url().clone();
        let limit = READ_TIMEOUT + transfer_time(bytes as u64);
        let response = self.in_time(limit, self.client.execute(request)).await;
        response.map_err(|failure| self.naming_proxy(failure, &url))
    }

    /// Returns the next piece of a response, or `None` at its end.
    pub async fn chunk(&self, response: &mut Response) -> Result<Option<Bytes>, RequestFailure> {
        self.in_time(READ_TIMEOUT, response.chunk()).await
    }

    async fn in_time<T>(
        &self,
        limit: Duration,
        step: impl Future<Output = reqwest::Result<T>>,
    ) -> Result<T, RequestFailure> {
        match timeout(limit, step).await {
            Ok(result) => result.map_err(|error| failure::of_transport(self.name(), &error)),
            Err(_) => Err(self.unreachable(failure::LATE).transient()),
        }
    }

    /// Adds the proxy of a URL to a failure that the proxy may have caused.
    pub(super) fn naming_proxy(&self, mut failure: RequestFailure, url: &Url) -> RequestFailure {
        if let Some(proxy) = proxy_for(&self.proxies, url)
            && let ImageError::Unreachable { reason, .. } = &mut failure.error
        {
            *reason = proxy.explain(url.host_str().unwrap_or_default(), &reason);
        }
        failure
    }
}
